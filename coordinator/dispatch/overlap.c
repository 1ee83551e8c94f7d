/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/overlap.h>

#include <coordinator/dispatch/forecast.h>
#include <coordinator/dispatch/ops/op.h>
#include <coordinator/dispatch/region.h>

#include <math.h>
#include <stdlib.h>

enum {
    RUN_TILES = 64,      /* that stay together, so that regions remain compact */
    STAGED_NODES_MIN = 4 /* fewer have regions whose parts are stages already */
};

static const double sending_share_min = 0.1; /* of the arithmetic's time */
static const double staged_share_max = 0.95; /* of the time without stages */
static const double rate_noise = 1.4;

static size_t operands_len(const struct block *block)
{
    return block_len(block, BLOCK_A) + (block->symmetric ? 0 : block_len(block, BLOCK_B));
}

/* ---------- the order of a search's tiles ---------- */

/* Tiles near the diagonal go ahead of the others in their column.  They fetch the new rows and find
 * their first bounds, for which most nodes would otherwise wait. */
static double rank_of(const struct operation *operation, uint64_t idx)
{
    const struct tile tile = operation_tile(operation, idx);
    const double distance = (double)(tile.first_column - tile.first);

    return (double)tile.first_column + distance / 2;
}

void overlap_order_tiles(const struct scheduler *scheduler, struct operation *operation,
                         double speed)
{
    const struct block *block = &operation->block;
    const double sending_ns = link_transfer_ns(&scheduler->network.link, operands_len(block));
    const uint64_t count = (operation->blocks + RUN_TILES - 1) / RUN_TILES;

    if (operation->tasks.runs || !block->symmetric || !dispatch_op_of(block)->is_adaptive ||
        sending_ns * speed < sending_share_min * block_cost(block))
        return;
    struct task_run *runs = malloc(count * sizeof *runs);
    if (!runs)
        return;
    for (uint64_t i = 0; i < count; i++) {
        const uint64_t first = i * RUN_TILES;
        const uint64_t end = i + 1 < count ? first + RUN_TILES : operation->blocks;

        runs[i] = (struct task_run){first, end,
                                    fmin(rank_of(operation, first), rank_of(operation, end - 1))};
    }
    tasks_set_order(&operation->tasks, runs, count);
}

/* ---------- the stages of a product ---------- */

/* The first quarter of the tiles needs half of the operands, and the second a further quarter.
 * Their results return while the rest is sent.  No stage is shorter than a node's own download. */
static bool stages_pay(const struct node_queue *node, const struct operation *operation,
                       double speed)
{
    const struct link_meter *link = &node->supply.network->link;
    const struct block *block = &operation->block, tile = operation_typical_tile(operation).block;
    const double share = speed_for(&node->speed, block) * node->threads / speed;
    const double tiles = fmax(1, share * (double)operation->blocks);
    const double panels_len = sqrt(tiles) * (double)operands_len(&tile);
    const size_t tile_len = block_len(&tile, BLOCK_C);

    /* Later stages pull panels from earlier ones.  Several rounds of regions overlap anyway. */
    if (share * STAGED_NODES_MIN > 1 || panels_len > (double)node->working_memory / 2 ||
        tiles * (double)tile_len > (double)region_bytes_max(node))
        return false;
    const double sending_ns = link_transfer_ns(link, operands_len(block));
    const double returning_ns = link_transfer_ns(link, operation->blocks * tile_len);
    const double download_ns = link_transfer_ns(link, (size_t)panels_len);
    const double computing_ns = fmax(block_cost(block) / speed, forecast_block_ns(node, &tile));
    const double last_stage_ns = fmax(sending_ns / 4, fmax(download_ns, computing_ns));
    const double hidden_ns = fmin(returning_ns, sending_ns) / 2;
    const double staged_ns = 0.75 * sending_ns + last_stage_ns + returning_ns - hidden_ns;

    return staged_ns < staged_share_max * (fmax(sending_ns, computing_ns) + returning_ns);
}

bool overlap_delays_region(struct scheduler *scheduler, const struct node_queue *node,
                           const struct operation *operation, double speed)
{
    const struct link_meter *link = &scheduler->network.link;
    const uint32_t receivers = scheduler->network.turns[TURN_SEND].count;
    const struct tasks *tasks = &operation->tasks;
    const bool is_one_grid =
        operation_shares_panels(operation, BLOCK_A) &&
        operation_shares_panels(operation, BLOCK_B) &&
        tiling_per_matrix(&operation->block, operation->tiling) == operation->blocks;

    /* A stage must not wait for receivers that may belong to a different operation. */
    if (receivers == 0 || scheduler->is_shared)
        return false;
    if (tasks->taken == tasks->done || tasks->repeated > 0 || !is_one_grid || node->shares_cpu ||
        !stages_pay(node, operation, speed))
        return false;
    /* A stage has few receivers.  They fill the link only if one alone is as fast as several. */
    if (link->peak <= 0) {
        scheduler->times_one_receiver = receivers == 1;
        return scheduler->times_one_receiver;
    }
    if (scheduler->times_one_receiver)
        scheduler->one_receiver_rate = link->peak;
    scheduler->times_one_receiver = false;
    if (link->peak > rate_noise * fmin(scheduler->one_receiver_rate, link->rate.now))
        return false;
    const double sent = (double)operation->bytes_sent / (double)operands_len(&operation->block);
    const double admitted = sent < 0.5 ? 0.25 : sent < 0.75 ? 0.5 : 1;
    return (double)tasks->taken >= admitted * (double)operation->blocks;
}
