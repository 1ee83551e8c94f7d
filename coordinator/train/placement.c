/* SPDX-License-Identifier: MIT */
#include <coordinator/train/placement.h>

#include <assert.h>
#include <inttypes.h>
#include <math.h>

/* Moving a worker moves or resets its state, so it must gain this factor; likewise for a server. */
static const double worth_a_move = 1.15, worth_a_server = 1.5;
static const double rehearsal_error = 4;

/* To compute a whole step alone. */
static double step_ns(const struct planner_node *node)
{
    return node->leaf_ns;
}

/* Its mean distance from its peers, or until it has any, the expected one. */
static double rtt_ns(const struct group *group, const struct roster_node *node)
{
    double sum = 0;

    for (uint32_t i = 0; i < node->status.links_count; i++)
        sum += group_link_rtt_ns(group, node, &node->status.links[i]);
    return node->status.links_count > 0 ? sum / node->status.links_count
                                        : group_peer_rtt_ns(group, node);
}

/* Until a card has had a worker, it is taken to be as fast as in a series. */
static double worker_step_ns(const struct group *group, const struct roster_node *node,
                             const struct planner_node *described)
{
    const struct card_speed *card = &node->measured.card;
    double leaf_ns = described->leaf_ns;

    if (card->worker_step_ns > 0)
        return card->worker_step_ns;
    if (described->alone_step_ns > 0)
        return (double)card_speed_costs(card).step_ns;
    if (!card_speed_has_card(card) && node->measured.apply_ns == 0 &&
        leaf_ns < rehearsal_error * group->fastest_leaf_ns)
        leaf_ns = group_assumed_leaf_ns(group, node);
    return leaf_ns * ceil((double)group->problem.leaves / described->threads);
}

/* Describes the available nodes in group->nodes, fastest first and without workers, as if a
 * step had one leaf. */
static uint32_t survey(struct group *group, uint64_t step)
{
    const uint32_t count = group_survey(group, step);

    for (struct planner_node *at = group->nodes; at < group->nodes + count; at++) {
        const struct roster_node *node = roster_by_id(group->roster, at->id);

        at->leaf_ns = worker_step_ns(group, node, at);
        at->threads = 1;
        at->rtt_ns = rtt_ns(group, node);
        at->rate_bps = link_rates_of(&group->rates, node);
    }
    planner_sort_by_speed(group->nodes, count);
    return count;
}

static double slowest_ns(const struct planner_node *nodes, uint32_t count, uint32_t workers)
{
    double slowest = 0;

    for (const struct planner_node *at = nodes; at < nodes + count; at++)
        slowest = at->leaves * step_ns(at) > slowest ? at->leaves * step_ns(at) : slowest;
    return slowest / workers;
}

/* Gives the next worker to the node that finishes it first.  The nodes are sorted by speed. */
static void add_worker(struct planner_node *nodes, uint32_t count, uint32_t worker, bool use_all)
{
    struct planner_node *best = nodes;

    for (struct planner_node *at = nodes; at < nodes + count && at <= nodes + worker; at++)
        best = (at->leaves + 1) * step_ns(at) < (best->leaves + 1) * step_ns(best) ? at : best;
    (use_all && worker < count ? &nodes[worker] : best)->leaves++;
}

struct conditions placement_survey(struct group *group, uint64_t step, uint32_t workers,
                                   uint32_t workers_max)
{
    struct conditions out = {.nodes = survey(group, step), .alone_ns = 0};
    double best_ns = (double)INFINITY;

    out.alone_ns = step_ns(group->nodes);
    for (uint32_t i = 0; i < out.nodes; i++)
        if (group->nodes[i].alone_step_ns > 0)
            out.alone_ns = fmin(out.alone_ns, group->nodes[i].alone_step_ns);
    for (uint32_t count = 1; count <= 2 * out.nodes && count <= workers_max; count++) {
        add_worker(group->nodes, out.nodes, count - 1, group->problem.use_all_nodes);
        const double shared_ns = slowest_ns(group->nodes, out.nodes, count);
        /* More workers than nodes balance unequal speeds, but cost bytes and accuracy. */
        const double cost_ns = shared_ns * (count > out.nodes ? worth_a_move * worth_a_move : 1) *
                               (count != workers ? worth_a_move : 1);

        if (cost_ns < best_ns || (group->problem.use_all_nodes && count <= out.nodes)) {
            best_ns = cost_ns;
            out.workers = count;
            out.shared_ns = shared_ns;
        }
    }
    for (uint32_t i = 0; i < out.nodes; i++)
        out.rtt_ns = group->nodes[i].rtt_ns > out.rtt_ns ? group->nodes[i].rtt_ns : out.rtt_ns;
    if (out.nodes > 0) {
        planner_sort_by_rate(group->nodes, out.nodes);
        out.rate_bps = group->nodes[out.nodes / 2].rate_bps;
        if (group->problem.medium_bps > 0)
            out.rate_bps = fmin(out.rate_bps, group->problem.medium_bps / out.nodes);
    }
    return out;
}

/* How long a worker waits for it.  A server answers between its own gradients. */
static double server_ns(const struct group *group, const struct planner_node *node)
{
    return node->rtt_ns + 1e9 * group->problem.vector_bytes / node->rate_bps + step_ns(node) / 2;
}

static double servers_ns(const struct group *group, const struct step_plan *plan, uint32_t servers)
{
    double sum = 0;

    for (uint32_t rank = 0; rank < servers && rank < plan->size; rank++)
        sum += server_ns(group, &plan->ranks[rank]);
    return sum;
}

/* The workers on each host and in each zone, by their numbers. */
struct place_workers {
    uint32_t counts[LAYOUT_LEVELS][LAYOUT_RANKS_MAX];
};

/* Only the first zone or host can add its part of a weighted sum, so that is the largest. */
static bool has_lower_rank(const struct place_workers *workers, const struct planner_node *a,
                           const struct planner_node *b)
{
    for (int level = LAYOUT_LEVELS; level-- > 0;) {
        const uint32_t own = workers->counts[level][a->place[level]];
        const uint32_t other = workers->counts[level][b->place[level]];

        if (a->place[level] != b->place[level])
            return own != other ? own > other : a->place[level] < b->place[level];
    }
    return a->id < b->id;
}

/* The best servers come first.  Other ranks go by zone, host and id, and not by speed, so that
 * workers tend to stay where they are. */
static void order_ranks(struct group *group, uint32_t servers)
{
    struct planner_node *ranks = group->candidate.ranks;
    struct place_workers workers = {{{0}}};

    for (uint32_t i = 0; i < group->candidate.size; i++)
        for (int level = 0; level < LAYOUT_LEVELS; level++)
            workers.counts[level][ranks[i].place[level]] += ranks[i].leaves;
    for (uint32_t i = 0; i < group->candidate.size; i++) {
        for (uint32_t j = i + 1; j < group->candidate.size; j++) {
            const struct planner_node other = ranks[j];

            if (i < servers ? server_ns(group, &other) < server_ns(group, &ranks[i])
                            : has_lower_rank(&workers, &other, &ranks[i])) {
                ranks[j] = ranks[i];
                ranks[i] = other;
            }
        }
    }
}

static bool comes_before(struct span a, struct span b)
{
    return a.first != b.first ? a.first < b.first : a.count < b.count;
}

/* Keeps the order of the nodes that hold workers, and puts the others where workers are left
 * over, so that few have to move. */
static void order_by_held_workers(struct group *group)
{
    struct planner_node *ranks = group->candidate.ranks;
    const uint32_t size = group->candidate.size;
    struct span held[ROUTE_RANKS_MAX];

    for (uint32_t i = 0; i < size; i++) {
        const struct status *status = &roster_by_id(group->roster, ranks[i].id)->status;

        held[i] = status->has_state && status->step == group->step ? status->workers
                                                                   : (struct span){0, 0};
    }
    for (uint32_t i = 0, worker = 0; i < size; worker += ranks[i++].leaves) {
        uint32_t holder = size, spare = size;

        for (uint32_t j = size; j-- > i;) {
            if (held[j].count == 0)
                spare = j;
            else if (holder == size || comes_before(held[j], held[holder]))
                holder = j;
        }
        const bool takes_spare = spare < size && (holder == size || worker < held[holder].first);
        const uint32_t next = takes_spare ? spare : holder;
        const struct planner_node node = ranks[next];

        ranks[next] = ranks[i];
        held[next] = held[i];
        ranks[i] = node;
    }
}

/* Gives the current plan today's measurements.  false: it cannot run this mode. */
static bool refresh(struct group *group, uint32_t count, const struct mode *mode)
{
    struct step_plan *plan = &group->plan;
    uint32_t workers = 0;

    for (uint32_t rank = 0; group->has_workers && rank < plan->size; rank++) {
        const struct roster_node *node = group_rank(group, rank);
        const uint32_t leaves = plan->ranks[rank].leaves;

        if (!node || !roster_is_available(node) || node->view != group->view)
            return false;
        for (uint32_t i = 0; i < count; i++)
            if (group->nodes[i].id == node->member->id)
                plan->ranks[rank] = group->nodes[i];
        workers += plan->ranks[rank].leaves = leaves;
    }
    plan->step_ns = plan->compute_ns = slowest_ns(plan->ranks, plan->size, mode->workers);
    return workers == mode->workers;
}

/* Servers hand out batches on demand, so there the shares do not matter. */
static bool should_change(const struct group *group, uint32_t servers)
{
    const struct step_plan *plan = &group->plan, *other = &group->candidate;

    if ((group->problem.use_all_nodes || servers > 0) && other->size != plan->size)
        return true;
    if (group->changes >= 2)
        return false;
    return servers > 0 ? worth_a_server * servers_ns(group, other, servers) <
                             servers_ns(group, plan, servers)
                       : worth_a_move * other->step_ns < plan->step_ns;
}

static void log_servers(const struct group *group, uint64_t step, uint32_t servers)
{
    for (uint32_t rank = 0; rank < servers && rank < group->plan.size; rank++) {
        actions_event(group->roster->members->out, EVENT_SERVER,
                      "node=%s step=%" PRIu64 " slice=%" PRIu32 " rtt_ms=%.2f response_ms=%.2f",
                      group_rank(group, rank)->member->name, step, rank,
                      group->plan.ranks[rank].rtt_ns / 1e6,
                      server_ns(group, &group->plan.ranks[rank]) / 1e6);
    }
}

/* Other routes than a mesh forward more bytes, but need fewer connections. */
static enum route_schedule route_of(enum route_schedule reduce, uint32_t size)
{
    if (size > ROUTE_FULL_MAX && reduce != ROUTE_RING)
        return ROUTE_TREE;
    return reduce == ROUTE_SCHEDULES ? ROUTE_MESH : reduce;
}

enum group_state placement_propose(struct group *group, uint64_t step, const struct mode *mode,
                                   uint32_t nodes_max)
{
    const uint32_t count = survey(group, step), used = count < nodes_max ? count : nodes_max;
    struct step_plan *plan = &group->candidate;

    if (count == 0)
        return GROUP_EMPTY;
    for (uint32_t worker = 0; worker < mode->workers; worker++)
        add_worker(group->nodes, used, worker, group->problem.use_all_nodes || mode->servers > 0);
    plan->step_ns = plan->compute_ns = slowest_ns(group->nodes, used, mode->workers);
    for (plan->size = 0; plan->size < used && group->nodes[plan->size].leaves > 0; plan->size++)
        plan->ranks[plan->size] = group->nodes[plan->size];
    plan->schedule = route_of(group->reduce, plan->size);
    assert(mode->servers == 0 || plan->schedule == ROUTE_MESH);
    order_ranks(group, mode->servers);
    if (group->roster->saved_workers > 0)
        order_by_held_workers(group);
    if (!refresh(group, count, mode) || (nodes_max > 1 && should_change(group, mode->servers)))
        return GROUP_FORMING;
    if (mode->servers > 0 || !group_has_old_layout(group))
        return GROUP_READY;
    *plan = group->plan; /* no worker moves, and only the routes change */
    return GROUP_FORMING;
}

void placement_adopt(struct group *group, uint64_t step, const struct mode *mode)
{
    group_adopt_candidate(group, step, true);
    log_servers(group, step, mode->servers);
}
