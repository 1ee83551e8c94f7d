/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/balance.h>

#include <coordinator/dispatch/bands/bands.h>
#include <coordinator/dispatch/forecast.h>

#include <math.h>

enum {
    GAIN_MIN_NS = 250000000,
    SURVEYS_PER_ROUND = 16, /* in which each node takes a tile */
    MOVES_MAX = 2,          /* of one tile, so that wrong estimates cannot keep it from finishing */
    BACKLOG_TILES = 2       /* of a node that takes one; until then, estimates can still improve */
};

static const double gain_min = 1.25; /* and twice that for a second move */
static const double band_gain_min = 2;
static const double memory_ns = 3e9; /* of the throughput */
static const double alarm_memory_ns = 10e9;
static const double busy_link_share = 0.8; /* of its highest rate */

static bool awaits_panels(const struct node_queue *node)
{
    return !TAILQ_EMPTY(&node->supply.transfers);
}

/* A slow receiver leaves most of the link unused, so it does not count. */
static bool is_link_the_limit(const struct panel_network *network)
{
    const struct link_meter *link = &network->link;
    const bool is_near_peak = link->peak > 0 && link->rate.now >= busy_link_share * link->peak;

    return forecast_is_link_full(network) || (network->receivers > 1 && is_near_peak);
}

/* Such a pull is late only if its source is slow, and it has a deadline of its own. */
static bool awaits_vectors_from_peer(const struct node_queue *node)
{
    const struct panel_transfer *transfer;

    TAILQ_FOREACH (transfer, &node->supply.transfers, link) {
        if (transfer->route == ROUTE_PEER && bands_are_kept(transfer->operation) &&
            !transfer->operation->kept[transfer->side])
            return node->sent_slices == 0;
    }
    return false;
}

/* Whether any other node would be waiting too. */
static bool is_held_up(const struct node_queue *node)
{
    return (awaits_panels(node) && is_link_the_limit(node->supply.network)) ||
           awaits_vectors_from_peer(node);
}

void balance_on_time(struct scheduler *scheduler, uint64_t elapsed_ns)
{
    const double decay = exp(-(double)elapsed_ns / memory_ns);

    scheduler->alarms *= exp(-(double)elapsed_ns / alarm_memory_ns);
    for (uint32_t i = 0; i < scheduler->end; i++) {
        struct node_queue *node = scheduler->nodes[i];

        if (!node || node->count == 0)
            continue;
        if (is_held_up(node)) {
            /* This time says nothing about the node. */
            node->throughput.finished_ns = node->members->now;
            node->throughput.cost = node->throughput.ns = 0;
        } else {
            node->throughput.cost *= decay;
            node->throughput.ns = node->throughput.ns * decay + (double)elapsed_ns;
        }
    }
}

/* In block_cost per ns.  One slice is added for the work that the node has not yet reported. */
static double throughput_of(const struct node_queue *node, const struct operation *operation)
{
    const struct tile tile = operation_typical_tile(operation);
    const struct block slice = tile_slice(&tile, operation->tiling, 0).block;
    const struct throughput *seen = &node->throughput;
    const double arithmetic = speed_for(&node->speed, &slice) * node->threads;

    if (node->count == 0 && seen->operation != operation->serial)
        return arithmetic;
    return fmin(arithmetic, (seen->cost + block_cost(&slice)) / (seen->ns + 1));
}

/* A result that has begun to arrive is expected to continue at its pace.  Otherwise, a node that
 * has long finished nothing is expected to take at least as long again. */
static double stall_ns(const struct node_queue *node)
{
    const struct assignment *oldest = TAILQ_FIRST(&node->assignments);
    const double waited_ns = (double)(node->members->now - node->throughput.finished_ns);

    if (oldest->received == 0)
        return waited_ns;
    const double left = (double)node->due_bytes - (double)oldest->due_len +
                        (double)(oldest->result_len - oldest->received);
    return waited_ns * fmin(1, left / (double)oldest->received);
}

static double time_left_ns(const struct node_queue *node, const struct operation *operation)
{
    if (node->count == 0)
        return 0;
    const double waited_ns = stall_ns(node);

    /* The speed of the BLAS says little about a band, which is bound by memory. */
    if (!awaits_panels(node) && !bands_are_kept(operation))
        return fmax(forecast_backlog_ns(node, operation), waited_ns);
    return fmax(forecast_backlog_cost(node) / throughput_of(node, operation), waited_ns);
}

/* The node's tile on which the least work would be lost; NULL: none may move. */
static struct assignment *movable_tile(const struct node_queue *node,
                                       const struct operation *operation)
{
    struct assignment *one, *best = NULL;

    TAILQ_FOREACH (one, &node->assignments, link) {
        if (one->operation == operation && !assignment_is_waiting(one) &&
            operation_is_held_by(operation, one->idx, node->member->id) &&
            (!best || one->done <= best->done))
            best = one;
    }
    return best && best->moves < MOVES_MAX ? best : NULL;
}

/* A tile of a band is only a part of what its node has left, and the others would have to follow it
 * through the same link for the product to end sooner. */
static double transfer_ns(const struct node_queue *node, const struct assignment *assignment)
{
    const double tiles = bands_are_kept(assignment->operation) ? assignment->load->running : 1;

    return tiles * forecast_transfer_ns(node, assignment->operation, &assignment->tile);
}

/* When the node would finish the tile; infinite if it should not take it. */
static double takeover_ns(const struct node_queue *node, const struct assignment *assignment)
{
    const struct operation *operation = assignment->operation;
    const struct tile *tile = &assignment->tile;

    if (!queue_can_work_on(node, operation) || awaits_panels(node) ||
        panel_supply_is_slow(&node->supply) || queue_capacity(node, operation) == 0)
        return (double)INFINITY;
    const double left_ns = time_left_ns(node, operation);
    const double computing_ns = fmax(block_cost(&tile->block) / throughput_of(node, operation),
                                     forecast_block_ns(node, &tile->block));
    /* A device finishes many tiles between two calls, and must not run out of them. */
    const double least_ns = speed_uses_device(&node->speed, &tile->block) ? GAIN_MIN_NS : 0;
    if (left_ns > fmax(BACKLOG_TILES * computing_ns, least_ns))
        return (double)INFINITY;
    /* Its result would share the coordinator's link with all that are due. */
    const struct panel_network *network = node->supply.network;
    const size_t results_len =
        network->due_bytes - assignment->due_len + block_len(&tile->block, BLOCK_C);
    return fmax(left_ns + computing_ns, transfer_ns(node, assignment)) +
           link_transfer_ns(&network->link, results_len);
}

/* A band is as large as its node's speed and the others' memory allow.  So it loses tiles only if
 * the node has fallen far behind, and not because a different one has finished. */
static bool keeps_band(const struct node_queue *node, const struct node_queue *helper,
                       const struct operation *operation, double left_ns)
{
    const double helper_ns = forecast_backlog_cost(node) / throughput_of(helper, operation);

    return bands_are_kept(operation) && left_ns < band_gain_min * helper_ns;
}

/* A tile in its last slice also stays where it is, and the first result counts. */
static void move(struct node_queue *from, struct node_queue *to,
                 const struct assignment *assignment)
{
    struct operation *operation = assignment->operation;

    /* A node that reads its disk, also for its peers, falls behind without having a slow link. */
    if (bands_are_kept(operation) && from->supply.read_operation != operation->serial)
        panel_supply_set_slow(&from->supply, true);
    to->regions++;
    struct assignment *moved = queue_assign(to, operation, assignment->idx);
    if (!moved)
        return;
    moved->moves = assignment->moves + 1;
    operation->tasks.repeated++;
    if (!assignment_is_ending(assignment))
        queue_cancel(from, operation, moved->idx);
}

/* 0: too little is known of the node, or any other would wait as it does. */
static double known_time_left_ns(const struct node_queue *node, const struct operation *operation,
                                 double alarms)
{
    if (!node || node->throughput.ns < GAIN_MIN_NS || bands_is_moving_to(operation, node) ||
        is_held_up(node))
        return 0;
    return fmax(forecast_backlog_ns(node, operation),
                time_left_ns(node, operation) / forecast_extension(alarms));
}

static uint32_t index_of_greatest(const double *values, uint32_t count)
{
    uint32_t best = 0;

    for (uint32_t i = 1; i < count; i++)
        best = values[i] > values[best] ? i : best;
    return best;
}

/* A move changes two nodes.  The estimates of the others serve for several moves, although they
 * were made for a different tile. */
void balance_move_tiles(struct scheduler *scheduler, struct operation *operation)
{
    struct node_queue *const *nodes = scheduler->nodes;
    const uint32_t end = scheduler->end, moves_per_survey = 1 + end / SURVEYS_PER_ROUND;
    double left_ns[MEMBERS_MAX], takeover_rates[MEMBERS_MAX];

    if (operation->state != OPERATION_RUNNING || operation->is_local || end == 0 ||
        operation->tasks.taken < operation->blocks)
        return;
    for (uint32_t i = 0; i < end; i++)
        left_ns[i] = known_time_left_ns(nodes[i], operation, scheduler->alarms);
    for (uint32_t moves = 0; !operation->error;) {
        const uint32_t slowest = index_of_greatest(left_ns, end);

        if (left_ns[slowest] <= GAIN_MIN_NS)
            return;
        const struct assignment *assignment = movable_tile(nodes[slowest], operation);
        if (!assignment) {
            left_ns[slowest] = 0;
            continue;
        }
        for (uint32_t i = 0; moves % moves_per_survey == 0 && i < end; i++)
            takeover_rates[i] = 1 / takeover_ns(nodes[i], assignment);
        takeover_rates[slowest] = 0;
        const uint32_t helper = index_of_greatest(takeover_rates, end);
        const double helper_ns = takeover_ns(nodes[helper], assignment);
        left_ns[slowest] = known_time_left_ns(nodes[slowest], operation, scheduler->alarms);
        if (helper == slowest ||
            left_ns[slowest] < gain_min * (1 + assignment->moves) * helper_ns + GAIN_MIN_NS ||
            keeps_band(nodes[slowest], nodes[helper], operation, left_ns[slowest]))
            return;
        /* A node that is waiting rather than computing counts as late. */
        if (left_ns[slowest] > gain_min * forecast_backlog_ns(nodes[slowest], operation))
            scheduler->alarms += 1.0 / nodes[slowest]->count;
        move(nodes[slowest], nodes[helper], assignment);
        moves++;
        if (!speed_uses_device(&nodes[helper]->speed, &operation->block))
            takeover_rates[helper] = 0;
        left_ns[slowest] = known_time_left_ns(nodes[slowest], operation, scheduler->alarms);
        left_ns[helper] = known_time_left_ns(nodes[helper], operation, scheduler->alarms);
    }
}
