/* SPDX-License-Identifier: MIT */
#include <coordinator/job/planner.h>

#include <cluster/collective/subtrees.h>
#include <cluster/collective/traffic.h>
#include <cluster/collective/tree.h>
#include <coordinator/job/plan_layout.h>

#include <math.h>
#include <stdlib.h>
#include <string.h>

static const double peer_ns = 30000; /* of CPU time for each peer and phase */

/* A candidate must beat the simpler ones that were tried before it by this factor. */
static const double margin = 1.02;

/* Only a backward pass can hide an exchange, and it cannot hide the last bucket. */
static const double backward_part = 2.0 / 3, last_bucket_part = 1.0 / 32;

/* Cards whose fixed costs differ by less than this factor are left out together. */
static const double similar_fixed_costs = 1.1;

enum { EVERY_SIZE_UP_TO = 16, BISECTIONS = 40 };

/* GCC 12 for AArch64 crashes when it vectorizes a loop that reduces with fmax. */
static double larger(double a, double b)
{
    return a > b ? a : b;
}

double planner_share_ns(const struct planner_node *node, uint32_t leaves, uint32_t subtrees)
{
    return ceil((double)leaves / node->threads) * node->leaf_ns + node->apply_ns +
           subtrees * node->fixed_ns;
}

static double alone_ns(const struct planner_node *node, uint32_t leaves)
{
    struct planner_node alone = *node;

    if (node->alone_step_ns > 0)
        return node->alone_step_ns;
    if (node->alone_leaf_ns > 0)
        alone.leaf_ns = node->alone_leaf_ns;
    return planner_share_ns(&alone, leaves, 1);
}

/* Vectors through a rank's link in its busier direction, when it has `own` of `all` partial sums.
 */
static double vectors_of(const struct step_plan *plan, uint32_t rank, double own, double all)
{
    const double n = plan->size;
    const double mesh = (larger(own * (n - 1), all - own) + n - 1) / n;

    if (plan->schedule == ROUTE_DIRECT)
        return larger(own * (n - 1), all - own);
    if (plan->schedule == ROUTE_STAR) /* the two phases overlap only in part */
        return rank == 0 ? all - own + (n - 1) / 2 : own + 0.5;
    if (plan->schedule == ROUTE_RING)
        return 2 * (n - 1) / n;
    /* Unless N is a power of two, halves of the ranks are not subtrees of the leaves. */
    return plan->schedule == ROUTE_TREE && (plan->size & (plan->size - 1)) != 0 ? 1.5 * mesh : mesh;
}

/* Vectors that all ranks send together, when rank 0 has `first` of `all` partial sums. */
static double total_vectors(const struct step_plan *plan, double first, double all)
{
    const double n = plan->size, mesh = (all / n + 1) * (n - 1);

    if (plan->schedule == ROUTE_DIRECT)
        return all * (n - 1);
    if (plan->schedule == ROUTE_STAR)
        return all - first + n - 1;
    if (plan->schedule == ROUTE_RING)
        return 2 * (n - 1);
    return plan->schedule == ROUTE_TREE && (plan->size & (plan->size - 1)) != 0 ? 1.5 * mesh : mesh;
}

static double latency_ns(const struct step_plan *plan, double rtt_ns)
{
    const double others = plan->size - 1;

    if (plan->schedule == ROUTE_TREE)
        return ceil(log2(plan->size)) * (rtt_ns + 2 * peer_ns);
    if (plan->schedule == ROUTE_RING)
        return others * (rtt_ns + 2 * peer_ns);
    return (plan->schedule == ROUTE_DIRECT ? 1 : 2) * (rtt_ns / 2 + others * peer_ns);
}

double planner_overlap_ns(const struct planner_problem *problem, const struct planner_node *node)
{
    const double share_ns = planner_share_ns(node, node->leaves, 1);

    return problem->overlaps ? fmin(node->overlap_ns, backward_part * share_ns) : 0;
}

/* Two nodes that exchange directly take turns in waiting, so the mean of their overlaps counts.
 * Otherwise all wait for the totals of the node with the least. */
static double hidden_ns(const struct planner_problem *problem, const struct step_plan *plan,
                        double transfer_ns)
{
    const double most_ns = (1 - last_bucket_part) * problem->correction * transfer_ns;
    double least_ns = most_ns, sum_ns = 0;

    if (!problem->overlaps || plan->size == 1)
        return 0;
    for (uint32_t i = 0; i < plan->size; i++) {
        const double own_ns = fmin(planner_overlap_ns(problem, &plan->ranks[i]), most_ns);

        least_ns = own_ns < least_ns ? own_ns : least_ns;
        sum_ns += own_ns;
    }
    return plan->size == 2 && plan->schedule == ROUTE_DIRECT ? sum_ns / 2 : least_ns;
}

static bool has_one_sum_each(const struct planner_problem *problem)
{
    return problem->sample_leaves > 0 || problem->is_encoded;
}

/* Gives each rank the number of its partial sums, and returns their total. */
static double count_parts(const struct planner_problem *problem, const struct step_plan *plan,
                          uint8_t *parts)
{
    struct span spans[TREE_PARTS_MAX];
    double all = 0;

    for (uint32_t i = 0, first = 0; i < plan->size; first += plan->ranks[i++].leaves) {
        const struct span share = {first, plan->ranks[i].leaves};

        parts[i] =
            has_one_sum_each(problem) ? 1 : (uint8_t)tree_parts(problem->leaves, share, spans);
        all += parts[i];
    }
    return all;
}

/* For the schedules that follow the layout.  The result is indexed by the lowest ranks. */
static void count_routed(const struct planner_problem *problem, const struct step_plan *plan,
                         const struct layout *layout, enum layout_level level, double *vectors)
{
    uint32_t cuts[ROUTE_FULL_MAX + 1] = {0};
    const double ratio = problem->encoded_ratio > 0 ? problem->encoded_ratio : 1;
    struct traffic_problem exchange = {.schedule = plan->schedule,
                                       .size = plan->size,
                                       .layout = layout,
                                       .term_ratio = problem->is_encoded ? ratio : 0,
                                       .total_ratio = problem->is_encoded ? ratio : 0};
    struct traffic traffic;

    for (uint32_t i = 0; i < plan->size; i++)
        cuts[i + 1] = cuts[i] + plan->ranks[i].leaves;
    if (problem->cuts_by_layout ? subtrees_cut(layout, plan->size, cuts)
                                : !has_one_sum_each(problem))
        exchange.cuts = cuts;
    traffic_estimate(&exchange, &traffic);
    for (uint32_t i = 0; i < plan->size; i++)
        vectors[i] = larger(traffic.links[level][i].sent, traffic.links[level][i].received) / ratio;
}

/* The same for the other schedules.  Consecutive ranks of a ring or a tree together send about as
 * much as one of them.  In a star, each rank that is away from rank 0 crosses two links. */
static void count_unrouted(const struct planner_problem *problem, const struct step_plan *plan,
                           const uint16_t *lowest, double *vectors)
{
    uint8_t parts[ROUTE_RANKS_MAX];
    const double all = count_parts(problem, plan, parts);

    memset(vectors, 0, plan->size * sizeof *vectors);
    for (uint32_t i = 0; i < plan->size; i++) {
        const double own = vectors_of(plan, i, parts[i], all);

        if (plan->schedule != ROUTE_STAR) {
            vectors[lowest[i]] = larger(vectors[lowest[i]], own);
        } else if (lowest[i] != 0) {
            vectors[lowest[i]] += own;
            vectors[0] += own;
        }
    }
}

static bool follows_layout(const struct step_plan *plan)
{
    return plan->size <= ROUTE_FULL_MAX &&
           (plan->schedule == ROUTE_MESH || plan->schedule == ROUTE_DIRECT);
}

void planner_link_vectors(const struct planner_problem *problem, const struct step_plan *plan,
                          enum layout_level level, double *vectors)
{
    struct layout layout;

    plan_layout_of(plan->ranks, plan->size, &layout);
    if (follows_layout(plan))
        count_routed(problem, plan, &layout, level, vectors);
    else
        count_unrouted(problem, plan, layout.first[level], vectors);
    for (uint32_t i = 0; i < plan->size; i++)
        vectors[i] = vectors[layout.first[level][i]];
}

/* Whether the ranks are on several hosts, or in several zones. */
static bool crosses(const struct step_plan *plan, enum layout_level level)
{
    return plan_layout_run(plan->ranks, plan->size, level) < plan->size;
}

/* The time that the slowest link of a host, or of a zone, needs. */
static double shared_transfer_ns(const struct planner_problem *problem,
                                 const struct step_plan *plan, enum layout_level level)
{
    double vectors[ROUTE_RANKS_MAX], longest_ns = 0;
    bool is_limited = false;

    for (uint32_t i = 0; i < plan->size; i++)
        is_limited = is_limited || plan->ranks[i].shared_bytes_per_s[level] > 0;
    if (!is_limited || !crosses(plan, level))
        return 0;
    planner_link_vectors(problem, plan, level, vectors);
    for (uint32_t i = 0; i < plan->size; i++) {
        const double bytes_per_s = plan->ranks[i].shared_bytes_per_s[level];

        if (bytes_per_s > 0)
            longest_ns = larger(longest_ns, 1e9 * vectors[i] * problem->vector_bytes / bytes_per_s);
    }
    return longest_ns;
}

static double slowest_compute_ns(const struct planner_problem *problem,
                                 const struct step_plan *plan)
{
    struct span spans[TREE_PARTS_MAX];
    double slowest_ns = 0;

    for (uint32_t i = 0, first = 0; i < plan->size; first += plan->ranks[i++].leaves) {
        const struct planner_node *node = &plan->ranks[i];
        const struct span share = {first, node->leaves};
        const uint32_t leaves = (uint32_t)larger(share.count, problem->sample_leaves);
        const uint32_t subtrees =
            node->fixed_ns > 0 ? (uint32_t)tree_parts(problem->leaves, share, spans) : 1;

        slowest_ns = larger(slowest_ns, plan->size == 1 ? alone_ns(node, leaves)
                                                        : planner_share_ns(node, leaves, subtrees));
    }
    return slowest_ns;
}

void planner_estimate(const struct planner_problem *problem, struct step_plan *plan)
{
    uint8_t parts[ROUTE_RANKS_MAX];
    const double all = count_parts(problem, plan, parts);
    const bool crosses_zones = crosses(plan, LAYOUT_ZONE);
    double rtt_ns = 0;
    double transfer_ns = larger(shared_transfer_ns(problem, plan, LAYOUT_HOST),
                                shared_transfer_ns(problem, plan, LAYOUT_ZONE));

    plan->compute_ns = slowest_compute_ns(problem, plan);
    for (uint32_t i = 0; i < plan->size; i++) {
        const struct planner_node *node = &plan->ranks[i];

        rtt_ns = larger(rtt_ns, larger(node->rtt_ns, crosses_zones ? node->zone_rtt_ns : 0));
        transfer_ns = larger(transfer_ns, 1e9 * vectors_of(plan, i, parts[i], all) *
                                              problem->vector_bytes / node->rate_bps);
    }
    if (problem->medium_bps > 0 && plan->size > 1)
        transfer_ns = larger(transfer_ns, 1e9 * total_vectors(plan, parts[0], all) *
                                              problem->vector_bytes / problem->medium_bps);
    transfer_ns = larger(transfer_ns, problem->codec_ns);
    plan->latency_ns = plan->size > 1 ? latency_ns(plan, rtt_ns) : 0;
    plan->exchange_ns = plan->size > 1 ? transfer_ns + plan->latency_ns : 0;
    plan->step_ns = plan->compute_ns + problem->correction * plan->exchange_ns -
                    hidden_ns(problem, plan, transfer_ns) +
                    (plan->size > 1 ? problem->overhead_ns : 0);
}

/* ---------- shares: the ranks are sorted by speed, and each gets at least one leaf ---------- */

static void share_equally(uint32_t leaves, struct step_plan *plan)
{
    for (uint32_t i = 0; i < plan->size; i++)
        plan->ranks[i].leaves = leaves / plan->size + (i < leaves % plan->size);
}

/* One whole subtree each, which costs the fewest bytes: splits the last of the largest. */
static void share_subtrees(uint32_t leaves, struct step_plan *plan)
{
    uint32_t shares[ROUTE_RANKS_MAX] = {leaves};

    /* One pass for each size of subtree, of which there are only O(log leaves). */
    for (uint32_t count = 1; count < plan->size;) {
        uint32_t largest = 0, splits = 0, from = count;

        for (uint32_t i = 0; i < count; i++)
            largest = shares[i] > largest ? shares[i] : largest;
        for (uint32_t i = 0; i < count && count + splits < plan->size; i++)
            splits += shares[i] == largest;
        count += splits;
        for (uint32_t to = count; to > from;) {
            uint32_t share = shares[--from];

            if (share == largest) {
                share = tree_split(largest);
                shares[--to] = largest - share;
            }
            shares[--to] = share;
        }
    }
    for (uint32_t i = 0; i < plan->size; i++)
        plan->ranks[i].leaves = shares[i];
}

/* Gives each rank the leaves it can finish in this time.  Returns how many are left over. */
static uint32_t fill(uint32_t leaves, struct planner_node *ranks, uint32_t count, double limit_ns)
{
    for (uint32_t i = 0; i < count; i++) {
        struct planner_node *node = &ranks[i];
        const double left_ns = limit_ns - node->apply_ns - node->fixed_ns;
        const double fit = floor(left_ns / node->leaf_ns) * node->threads;

        node->leaves = (uint32_t)fmin(larger(fit, 1), leaves - (count - 1 - i));
        leaves -= node->leaves;
    }
    return leaves;
}

static void share_by_speed(uint32_t leaves, struct planner_node *ranks, uint32_t count)
{
    double low = 0, high = 2 * (leaves * ranks[0].leaf_ns + ranks[0].apply_ns + ranks[0].fixed_ns);

    for (int i = 0; i < BISECTIONS && count > 1; i++) {
        const double middle = (low + high) / 2;

        *(fill(leaves, ranks, count, middle) == 0 ? &high : &low) = middle;
    }
    fill(leaves, ranks, count, high);
}

/* Moves the end of each share to the nearest multiple of the granule. */
static void round_shares(uint32_t leaves, struct step_plan *plan, uint32_t granule)
{
    for (uint32_t i = 0, fair_end = 0, first = 0; i < plan->size; i++) {
        const uint32_t later_ranks = plan->size - 1 - i;

        fair_end += plan->ranks[i].leaves;
        const double rounded_end = round((double)fair_end / granule) * granule;
        const double end = fmin(larger(rounded_end, first + 1), leaves - later_ranks);

        plan->ranks[i].leaves = (later_ranks == 0 ? leaves : (uint32_t)end) - first;
        first += plan->ranks[i].leaves;
    }
}

/*
 * How the end of a host's or a zone's leaves is rounded.  It sends one sum for each of its
 * subtrees, and an end at a multiple of a large power of two leaves few of those.  The coarsest
 * granule is the largest power of two in the mean share.
 */
struct rounding {
    uint32_t halvings; /* of that granule */
    double bias;       /* is added before rounding down */
};

/* The first favours the earlier ones, which then begin at the larger subtrees: 16, 8, 8. */
static const struct rounding roundings[] = {{0, 0.75}, {0, 0.5}, {1, 0.5}, {2, 0.5}};

enum { ROUNDINGS = sizeof roundings / sizeof *roundings, COARSE_ROUNDINGS = 2 };

/* Divides the leaves among consecutive hosts or zones.  The first rank of each gets them all. */
static void divide(struct span leaves, struct planner_node *ranks, uint32_t count,
                   enum layout_level level, const struct rounding *rounding)
{
    const uint32_t end = leaves.first + leaves.count;
    uint32_t runs = 0, granule = 1, first = leaves.first;

    for (uint32_t i = 0; i < count; i += plan_layout_run(ranks + i, count - i, level))
        runs++;
    while ((2 * granule << rounding->halvings) * runs <= leaves.count)
        granule *= 2;
    while (count > 0) {
        const uint32_t run = plan_layout_run(ranks, count, level);
        const double part = plan_layout_speed(ranks, run) / plan_layout_speed(ranks, count);
        const double fair_end = first + part * (end - first);
        const double rounded_end = floor(fair_end / granule + rounding->bias) * granule;
        const double own_end = fmin(larger(rounded_end, first + run), end - (count - run));

        ranks->leaves = (run == count ? end : (uint32_t)own_end) - first;
        first += ranks->leaves;
        ranks += run;
        count -= run;
    }
}

static void share_in_zone(struct span leaves, struct planner_node *ranks, uint32_t count,
                          const struct rounding *hosts)
{
    if (!hosts) {
        share_by_speed(leaves.count, ranks, count);
        return;
    }
    divide(leaves, ranks, count, LAYOUT_HOST, hosts);
    for (uint32_t i = 0, run; i < count; i += run) {
        run = plan_layout_run(ranks + i, count - i, LAYOUT_HOST);
        share_by_speed(ranks[i].leaves, ranks + i, run);
    }
}

/* The ranks are in the order of plan_layout_sort.  `hosts` NULL: only the zones are rounded. */
static void share_by_layout(uint32_t leaves, struct step_plan *plan, const struct rounding *zones,
                            const struct rounding *hosts)
{
    struct span share = {0, leaves};

    divide(share, plan->ranks, plan->size, LAYOUT_ZONE, zones);
    for (uint32_t i = 0, run; i < plan->size; i += run) {
        run = plan_layout_run(plan->ranks + i, plan->size - i, LAYOUT_ZONE);
        share.count = plan->ranks[i].leaves;
        share_in_zone(share, plan->ranks + i, run, hosts);
        share.first += share.count;
    }
}

/* ---------- candidates ---------- */

static int compare(double a, double b, const struct planner_node *left,
                   const struct planner_node *right)
{
    if (a < b || a > b)
        return a < b ? -1 : 1;
    return (left->id > right->id) - (left->id < right->id);
}

static int by_speed(const void *left, const void *right)
{
    const struct planner_node *a = left, *b = right;

    return compare(a->leaf_ns / a->threads, b->leaf_ns / b->threads, a, b);
}

void planner_sort_by_speed(struct planner_node *nodes, uint32_t count)
{
    qsort(nodes, count, sizeof *nodes, by_speed);
}

/* Of the slowest link on its way to all other nodes. */
static double least_rate(const struct planner_node *node)
{
    double bytes_per_s = node->rate_bps;

    for (int level = 0; level < LAYOUT_LEVELS; level++)
        if (node->shared_bytes_per_s[level] > 0)
            bytes_per_s = fmin(bytes_per_s, node->shared_bytes_per_s[level]);
    return bytes_per_s;
}

static int by_least_rate(const void *left, const void *right)
{
    const struct planner_node *a = left, *b = right;

    return compare(least_rate(b), least_rate(a), a, b);
}

static int by_rate(const void *left, const void *right)
{
    const struct planner_node *a = left, *b = right;

    return compare(b->rate_bps, a->rate_bps, a, b);
}

void planner_sort_by_rate(struct planner_node *nodes, uint32_t count)
{
    qsort(nodes, count, sizeof *nodes, by_rate);
}

static int by_rtt(const void *left, const void *right)
{
    const struct planner_node *a = left, *b = right;

    return compare(a->rtt_ns, b->rtt_ns, a, b);
}

/* `is_flat`: no link is shared by some of its ranks but not by all. */
static bool is_allowed(const struct planner_problem *problem, const struct step_plan *plan,
                       bool is_flat)
{
    if (problem->schedule == ROUTE_RING || plan->schedule == ROUTE_RING)
        return problem->schedule == plan->schedule;
    if (problem->is_encoded)
        return plan->schedule == ROUTE_MESH || plan->schedule == ROUTE_DIRECT;
    if (plan->size > ROUTE_FULL_MAX)
        return plan->schedule == ROUTE_TREE;
    if (problem->schedule != ROUTE_SCHEDULES)
        return problem->schedule == plan->schedule;
    if (!is_flat && !follows_layout(plan))
        return false;
    return !problem->rates_unknown || plan->size <= 2 || plan->schedule == ROUTE_MESH ||
           plan->schedule == ROUTE_TREE;
}

static void try_schedules(const struct planner_problem *problem, struct step_plan *plan,
                          bool is_flat, struct step_plan *best)
{
    for (int i = 0; i < ROUTE_SCHEDULES; i++) {
        /* For two nodes direct sends no more than mesh and saves a hop, so it is tried first. */
        plan->schedule =
            (enum route_schedule)((i + (plan->size == 2 ? ROUTE_DIRECT : 0)) % ROUTE_SCHEDULES);
        if (!is_allowed(problem, plan, is_flat))
            continue;
        planner_estimate(problem, plan);
        if (best->size == 0 || margin * plan->step_ns < best->step_ns)
            memcpy(best, plan,
                   offsetof(struct step_plan, ranks) + plan->size * sizeof *plan->ranks);
    }
}

/* Fewer sums on a shared link may be worth a less even load.  The steps pause while the planner
 * runs, so only the best set of nodes is searched thoroughly. */
static void try_rounded_shares(const struct planner_problem *problem, struct step_plan *plan,
                               bool is_thorough, struct step_plan *best)
{
    const uint32_t tried = is_thorough ? ROUNDINGS : COARSE_ROUNDINGS;
    const uint32_t zone_roundings = crosses(plan, LAYOUT_ZONE) ? tried : 1;

    if (has_one_sum_each(problem) || plan->size > ROUTE_FULL_MAX)
        return;
    for (uint32_t zones = 0; zones < zone_roundings; zones++) {
        for (uint32_t hosts = 0; hosts <= ROUNDINGS; hosts += is_thorough ? 1 : ROUNDINGS) {
            share_by_layout(problem->leaves, plan, &roundings[zones],
                            hosts < ROUNDINGS ? &roundings[hosts] : NULL);
            /* Most cannot win even with a free exchange, and that is quick to see. */
            if (margin * slowest_compute_ns(problem, plan) < best->step_ns)
                try_schedules(problem, plan, false, best);
        }
    }
}

static double largest_fixed_ns(const struct planner_node *nodes, uint32_t count)
{
    double fixed_ns = 0;

    for (uint32_t i = 0; i < count; i++)
        fixed_ns = larger(fixed_ns, nodes[i].fixed_ns);
    return fixed_ns;
}

/* A card pays its fixed cost for each subtree, so fewer subtrees may be worth a less even load. */
static void try_coarse_shares(const struct planner_problem *problem, struct step_plan *plan,
                              bool is_flat, struct step_plan *best)
{
    for (uint32_t granule = 2; granule * plan->size <= problem->leaves; granule *= 2) {
        share_by_speed(problem->leaves, plan->ranks, plan->size);
        round_shares(problem->leaves, plan, granule);
        if (margin * slowest_compute_ns(problem, plan) < best->step_ns)
            try_schedules(problem, plan, is_flat, best);
    }
}

static void try_nodes(const struct planner_problem *problem, const struct planner_node *nodes,
                      uint32_t count, struct step_plan *best)
{
    const bool is_flat = plan_layout_is_flat(nodes, count);
    struct step_plan plan;

    plan.size = count;
    memcpy(plan.ranks, nodes, count * sizeof *nodes);
    planner_sort_by_speed(plan.ranks, count);
    if (!is_flat)
        plan_layout_sort(plan.ranks, count);
    if (problem->schedule == ROUTE_RING) { /* its bits follow the shares, so timing must not */
        share_equally(problem->leaves, &plan);
        try_schedules(problem, &plan, is_flat, best);
        return;
    }
    if (problem->sample_leaves == 0) {
        share_subtrees(problem->leaves, &plan);
        try_schedules(problem, &plan, is_flat, best);
    }
    if (!is_flat)
        try_rounded_shares(problem, &plan, false, best);
    share_by_speed(problem->leaves, plan.ranks, count);
    try_schedules(problem, &plan, is_flat, best);
    if (count > 1 && largest_fixed_ns(nodes, count) > 0)
        try_coarse_shares(problem, &plan, is_flat, best);
}

/* Tries the first nodes of the list, in several numbers. */
static void try_sizes(const struct planner_problem *problem, const struct planner_node *nodes,
                      uint32_t count, struct step_plan *best)
{
    const uint32_t shares =
        problem->sample_leaves > 0 ? problem->leaves / problem->sample_leaves : problem->leaves;
    const uint32_t usable = count < shares ? count : shares;
    const uint32_t most =
        problem->size_max > 0 && problem->size_max < usable ? problem->size_max : usable;
    const uint32_t fewest = problem->size_min > 0 ? problem->size_min : 1;

    /* Every small group, the powers of two, and all but the worst 0, 1, 2, 4 ... nodes. */
    for (uint32_t size = problem->use_all_nodes ? most : fewest; size <= most; size++)
        if (size <= EVERY_SIZE_UP_TO || (size & (size - 1)) == 0 ||
            ((most - size) & (most - size - 1)) == 0)
            try_nodes(problem, nodes, size, best);
}

/* Tries each host and each zone by itself, where no step waits for its link. */
static void try_places(const struct planner_problem *problem, struct planner_node *nodes,
                       uint32_t count, struct step_plan *best)
{
    planner_sort_by_speed(nodes, count);
    plan_layout_sort(nodes, count);
    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        for (uint32_t i = 0, run; i < count; i += run) {
            run = plan_layout_run(nodes + i, count - i, (enum layout_level)level);
            if (run == 1 || run == count)
                continue;
            planner_sort_by_speed(nodes + i, run);
            try_sizes(problem, nodes + i, run, best);
        }
    }
}

static void try_orders(const struct planner_problem *problem, struct planner_node *nodes,
                       uint32_t count, struct step_plan *best)
{
    int (*const orders[])(const void *, const void *) = {by_speed, by_least_rate, by_rtt};
    const bool has_places = plan_layout_run(nodes, count, LAYOUT_HOST) < count;

    if (has_places && !problem->use_all_nodes)
        try_places(problem, nodes, count, best);
    for (size_t order = 0; order < sizeof orders / sizeof *orders; order++) {
        qsort(nodes, count, sizeof *nodes, orders[order]);
        try_sizes(problem, nodes, count, best);
    }
}

/* A card's time alone does not follow from its speed with peers, so no order would find it. */
static void try_lone_cards(const struct planner_problem *problem, const struct planner_node *nodes,
                           uint32_t count, struct step_plan *best)
{
    const struct planner_node *fastest = NULL;

    for (const struct planner_node *node = nodes; node < nodes + count; node++)
        if (node->alone_step_ns > 0 && (!fastest || node->alone_step_ns < fastest->alone_step_ns))
            fastest = node;
    if (fastest)
        try_sizes(problem, fastest, 1, best);
}

/* Moves the cards with the largest fixed costs to the end, and counts the nodes before them. */
static uint32_t without_costliest(struct planner_node *nodes, uint32_t count)
{
    const double limit_ns = largest_fixed_ns(nodes, count) / similar_fixed_costs;
    uint32_t kept = 0;

    for (uint32_t i = 0; i < count; i++) {
        const struct planner_node node = nodes[i];

        if (node.fixed_ns < limit_ns) {
            nodes[i] = nodes[kept];
            nodes[kept++] = node;
        }
    }
    return kept;
}

/* The order by speed counts only the time for a leaf.  A card with a large fixed cost may then lead
 * every candidate and spoil it, so the search is repeated without such cards. */
void planner_choose(const struct planner_problem *problem, struct planner_node *nodes,
                    uint32_t count, struct step_plan *out)
{
    out->size = 0;
    if (!problem->use_all_nodes)
        try_lone_cards(problem, nodes, count, out);
    do
        try_orders(problem, nodes, count, out);
    while (!problem->use_all_nodes && (count = without_costliest(nodes, count)) > 0);
    if (problem->schedule != ROUTE_RING && !plan_layout_is_flat(out->ranks, out->size)) {
        struct step_plan plan = *out;

        try_rounded_shares(problem, &plan, true, out);
    }
}
