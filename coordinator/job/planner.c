/* SPDX-License-Identifier: MIT */
#include <coordinator/job/planner.h>

#include <cluster/collective/tree.h>

#include <math.h>
#include <stdlib.h>
#include <string.h>

static const double peer_ns = 30000; /* of CPU time for each peer and phase */

/* A candidate must beat the simpler ones that were tried before it by this factor. */
static const double margin = 1.02;

/* Only a backward pass can hide an exchange, and it cannot hide the last bucket. */
static const double backward_part = 2.0 / 3, last_bucket_part = 1.0 / 32;

enum { EVERY_SIZE_UP_TO = 16, BISECTIONS = 40 };

/* GCC 12 for AArch64 crashes when it vectorizes a loop that reduces with fmax. */
static double larger(double a, double b)
{
    return a > b ? a : b;
}

static double compute_ns(const struct planner_node *node, bool alone)
{
    const double leaf_ns = alone && node->alone_leaf_ns > 0 ? node->alone_leaf_ns : node->leaf_ns;

    return ceil((double)node->leaves / node->threads) * leaf_ns + node->apply_ns;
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
    return problem->overlaps ? fmin(node->overlap_ns, backward_part * compute_ns(node, false)) : 0;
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

void planner_estimate(const struct planner_problem *problem, struct step_plan *plan)
{
    uint8_t parts[ROUTE_RANKS_MAX];
    double all = 0, rtt_ns = 0, transfer_ns = 0;
    uint32_t first = 0;

    plan->compute_ns = 0;
    for (uint32_t i = 0; i < plan->size; first += plan->ranks[i++].leaves) {
        struct span spans[TREE_PARTS_MAX];
        struct planner_node node = plan->ranks[i];

        parts[i] = 1;
        if (problem->sample_leaves == 0 && !problem->is_encoded)
            parts[i] =
                (uint8_t)tree_parts(problem->leaves, (struct span){first, node.leaves}, spans);
        else if (node.leaves < problem->sample_leaves)
            node.leaves = problem->sample_leaves;
        all += parts[i];
        rtt_ns = larger(rtt_ns, plan->ranks[i].rtt_ns);
        plan->compute_ns = larger(plan->compute_ns, compute_ns(&node, plan->size == 1));
    }
    for (uint32_t i = 0; i < plan->size; i++)
        transfer_ns = larger(transfer_ns, 1e9 * vectors_of(plan, i, parts[i], all) *
                                              problem->vector_bytes / plan->ranks[i].rate_bps);
    if (problem->medium_bps > 0 && plan->size > 1)
        transfer_ns = larger(transfer_ns, 1e9 * total_vectors(plan, parts[0], all) *
                                              problem->vector_bytes / problem->medium_bps);
    transfer_ns = larger(transfer_ns, problem->codec_ns);
    plan->exchange_ns = plan->size > 1 ? transfer_ns + latency_ns(plan, rtt_ns) : 0;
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
static uint32_t fill(uint32_t leaves, struct step_plan *plan, double limit_ns)
{
    for (uint32_t i = 0; i < plan->size; i++) {
        struct planner_node *node = &plan->ranks[i];
        const double fit = floor((limit_ns - node->apply_ns) / node->leaf_ns) * node->threads;

        node->leaves = (uint32_t)fmin(larger(fit, 1), leaves - (plan->size - 1 - i));
        leaves -= node->leaves;
    }
    return leaves;
}

static void share_by_speed(uint32_t leaves, struct step_plan *plan)
{
    double low = 0, high = 2 * (leaves * plan->ranks[0].leaf_ns + plan->ranks[0].apply_ns);

    for (int i = 0; i < BISECTIONS; i++) {
        const double middle = (low + high) / 2;

        *(fill(leaves, plan, middle) == 0 ? &high : &low) = middle;
    }
    fill(leaves, plan, high);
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

static bool is_allowed(const struct planner_problem *problem, const struct step_plan *plan)
{
    if (problem->schedule == ROUTE_RING || plan->schedule == ROUTE_RING)
        return problem->schedule == plan->schedule;
    if (problem->is_encoded)
        return plan->schedule == ROUTE_MESH || plan->schedule == ROUTE_DIRECT;
    if (plan->size > ROUTE_FULL_MAX)
        return plan->schedule == ROUTE_TREE;
    if (problem->schedule != ROUTE_SCHEDULES)
        return problem->schedule == plan->schedule;
    return !problem->rates_unknown || plan->size <= 2 || plan->schedule == ROUTE_MESH ||
           plan->schedule == ROUTE_TREE;
}

static void try_schedules(const struct planner_problem *problem, struct step_plan *plan,
                          struct step_plan *best)
{
    for (int i = 0; i < ROUTE_SCHEDULES; i++) {
        /* For two nodes direct sends no more than mesh and saves a hop, so it is tried first. */
        plan->schedule =
            (enum route_schedule)((i + (plan->size == 2 ? ROUTE_DIRECT : 0)) % ROUTE_SCHEDULES);
        if (!is_allowed(problem, plan))
            continue;
        planner_estimate(problem, plan);
        if (best->size == 0 || margin * plan->step_ns < best->step_ns)
            memcpy(best, plan,
                   offsetof(struct step_plan, ranks) + plan->size * sizeof *plan->ranks);
    }
}

static void try_nodes(const struct planner_problem *problem, const struct planner_node *nodes,
                      uint32_t count, struct step_plan *best)
{
    struct step_plan plan;

    plan.size = count;
    memcpy(plan.ranks, nodes, count * sizeof *nodes);
    planner_sort_by_speed(plan.ranks, count);
    if (problem->schedule == ROUTE_RING) { /* its bits follow the shares, so timing must not */
        share_equally(problem->leaves, &plan);
    } else if (problem->sample_leaves > 0) {
        share_by_speed(problem->leaves, &plan);
    } else {
        share_subtrees(problem->leaves, &plan);
        try_schedules(problem, &plan, best);
        share_by_speed(problem->leaves, &plan);
    }
    try_schedules(problem, &plan, best);
}

void planner_choose(const struct planner_problem *problem, struct planner_node *nodes,
                    uint32_t count, struct step_plan *out)
{
    int (*const orders[])(const void *, const void *) = {by_speed, by_rate, by_rtt};
    const uint32_t shares =
        problem->sample_leaves > 0 ? problem->leaves / problem->sample_leaves : problem->leaves;
    const uint32_t usable = count < shares ? count : shares;
    const uint32_t most =
        problem->size_max > 0 && problem->size_max < usable ? problem->size_max : usable;
    const uint32_t fewest = problem->size_min > 0 ? problem->size_min : 1;

    out->size = 0;
    for (size_t order = 0; order < sizeof orders / sizeof *orders; order++) {
        qsort(nodes, count, sizeof *nodes, orders[order]);
        /* Every small group, the powers of two, and all but the worst 0, 1, 2, 4 ... nodes. */
        for (uint32_t size = problem->use_all_nodes ? most : fewest; size <= most; size++)
            if (size <= EVERY_SIZE_UP_TO || (size & (size - 1)) == 0 ||
                ((most - size) & (most - size - 1)) == 0)
                try_nodes(problem, nodes, size, out);
    }
}
