/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/forecast.h>

#include <coordinator/dispatch/ops/op.h>

#include <math.h>

/* The slack is longer where a false alarm would repeat more work. */
enum {
    LATE_FACTOR = 3,
    LATE_INFERENCE_NS = 10000000,
    LATE_TILE_NS = 250000000,
    LATE_SLICES_NS = 750000000
};

static const double late_max_ns = 1e15, resend_max_ns = 5e9;

double forecast_block_ns(const struct node_queue *node, const struct block *block)
{
    const struct tiling tiling = tiling_even(block, block->exact ? 1 : node->threads);
    const double threads = fmin((double)tiling_count(block, tiling), node->threads);

    return block_cost(block) / speed_for(&node->speed, block) / threads;
}

static double cost_left(const struct assignment *assignment)
{
    const double share = 1 - (double)assignment->done / (double)assignment->slices;

    return assignment->operation ? share * block_cost(&assignment->tile.block) : 0;
}

double forecast_backlog_ns(const struct node_queue *node)
{
    const struct assignment *assignment;
    double ns = 0;

    TAILQ_FOREACH (assignment, &node->assignments, link) {
        ns += cost_left(assignment) / speed_for(&node->speed, &assignment->tile.block);
    }
    return ns / node->threads;
}

double forecast_backlog_cost(const struct node_queue *node)
{
    const struct assignment *assignment;
    double cost = 0;

    TAILQ_FOREACH (assignment, &node->assignments, link) {
        cost += cost_left(assignment);
    }
    return cost;
}

double forecast_transfer_ns(const struct node_queue *node, const struct operation *operation,
                            const struct tile *tile)
{
    const struct tile slice = tile_slice(tile, operation->tiling, 0);
    size_t len = 0;

    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++)
        if (!cache_find(&node->supply.cache, operation->keys[side], &slice.panels[side]))
            len += block_len(&tile->block, side);
    return link_transfer_ns(&node->supply.network->link, len);
}

/* A node that only waits for a peer or for the coordinator's disk owes nothing. */
uint64_t forecast_deadline(const struct node_queue *node)
{
    const struct panel_network *network = node->supply.network;
    const struct assignment *assignment;
    bool has_samples = false, has_long_tiles = false;
    double slice_ns = 0;

    if (node->count == 0 || node->sent_slices + node->supply.in_flight == 0 || node->supply.is_late)
        return UINT64_MAX;
    TAILQ_FOREACH (assignment, &node->assignments, link) {
        const struct block *block = &assignment->tile.block;
        const double tile_ns = block_cost(block) / speed_for(&node->speed, block);

        has_samples |= dispatch_op_of(block)->is_interactive;
        has_long_tiles |= assignment->slices > 1 || dispatch_op_of(block)->is_adaptive;
        slice_ns = fmax(slice_ns, tile_ns / (double)assignment->slices);
    }
    const double resend_ns = link_transfer_ns(&network->link, node->supply.cache.kept_bytes);
    const uint64_t matrix_slack_ns =
        (has_long_tiles ? LATE_SLICES_NS : LATE_TILE_NS) + (uint64_t)fmin(resend_ns, resend_max_ns);
    const uint64_t slack_ns = has_samples && !has_long_tiles
                                  ? LATE_INFERENCE_NS
                                  : matrix_slack_ns * (1 + node->false_alarms);
    const double part_ns = fmax(1, network->receivers) * BODY_MAX / network->link.rate.now;
    const double expected_ns = slice_ns + (double)node->supply.rtt_ns + part_ns;
    return node->progress_ns + slack_ns + (uint64_t)fmin(LATE_FACTOR * expected_ns, late_max_ns);
}
