/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/scheduler.h>

#include <blocks/tile_compute.h>
#include <cluster/util/numbers.h>
#include <coordinator/dispatch/bands/bands.h>
#include <coordinator/dispatch/forecast.h>
#include <coordinator/dispatch/ops/op.h>
#include <coordinator/dispatch/overlap.h>
#include <coordinator/dispatch/panels/panel_packing.h>
#include <coordinator/dispatch/ranking.h>
#include <coordinator/dispatch/region.h>
#include <coordinator/dispatch/working_memory.h>

#include <math.h>
#include <stdlib.h>

enum {
    OVERHEAD_NS = 200000,  /* of a remote block, beyond the round trip */
    SHARED_BYTE_COST = 250 /* in block_cost, of a byte to or from a node on this machine */
};

static const double gain_min = 1.2;  /* estimates are rough, and computing locally is safe */
static const double tolerance = 1.5; /* by which a node may be expected to finish after the rest */

/* A node that is left out is not measured again, so one low reading could exclude it for good.
 * Within timing noise, a thread counts as equal to the coordinator's if it has only run the short
 * probe, or if it is on the same CPUs. */
static double thread_speed(const struct scheduler *scheduler, const struct node_queue *node,
                           const struct block *block)
{
    const double noise = 2.5, local = speed_for(&scheduler->local, block);
    const double measured = speed_beside(&node->speed, &scheduler->local, block);
    const bool is_close = measured < local && noise * measured > local;
    const bool is_probed = speed_is_only_probed(&node->speed, block);

    if (block_has_factors(block) && is_close && (is_probed || node->shares_cpu))
        return local;
    return measured;
}

static struct capacity capacity_for(const struct scheduler *scheduler,
                                    const struct operation *operation, double waiting)
{
    const struct block *block = &operation->block;
    const double machine = scheduler->cpus * speed_for(&scheduler->local, block);
    struct capacity capacity = {
        .slowest = (double)INFINITY,
        .link = scheduler->network.link.rate.now,
        .memory = UINT64_MAX,
        .working_memory = scheduler->scratch_len > 0 ? scheduler->scratch_len : UINT64_MAX};
    double shared = 0;

    for (uint32_t i = 0; i < scheduler->end; i++) {
        const struct node_queue *node = scheduler->nodes[i];

        if (!queue_is_present(node) || (node->supply.is_late && operation->where == OPERATION_AUTO))
            continue;
        const double speed = thread_speed(scheduler, node, block) * node->threads;
        capacity.nodes++;
        *(node->shares_cpu && !speed_uses_device(&node->speed, block) ? &shared
                                                                      : &capacity.speed) += speed;
        capacity.slowest = fmin(capacity.slowest, speed);
        capacity.fastest = fmax(capacity.fastest, speed);
        capacity.thread_speed = fmax(capacity.thread_speed, speed / node->threads);
        capacity.latency_ns = fmax(capacity.latency_ns, (double)node->supply.rtt_ns + OVERHEAD_NS);
        capacity.backlog_ns +=
            (forecast_backlog_ns(node, operation) - capacity.backlog_ns) / capacity.nodes;
        capacity.memory = min(capacity.memory, node->memory);
        capacity.working_memory = min(capacity.working_memory, node->usual_memory);
        capacity.threads += node->threads;
        capacity.due_len_max = node->due_len_max;
        capacity.has_device |= speed_uses_device(&node->speed, block);
    }
    if (capacity.speed <= 0) { /* local work and both ends of the transfers take the nodes' cores */
        capacity.backlog_ns += waiting / machine;
        capacity.link = fmin(capacity.link, scheduler->local.blas.now / SHARED_BYTE_COST);
    }
    capacity.speed += fmin(shared, machine);
    return capacity;
}

static bool is_in_memory(const struct operation *operation)
{
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++)
        if (operation->io[side].context && !operation->maps[side])
            return false;
    return !operation->io[BLOCK_C].context;
}

void scheduler_plan(struct scheduler *scheduler, struct operation *operation, double waiting,
                    double remote)
{
    const struct block *block = &operation->block;
    const struct dispatch_op *op = dispatch_op_of(block);
    struct capacity capacity = capacity_for(scheduler, operation, waiting);

    operation->is_local = true;
    if (block->is_ordered)
        operation->tiling = plan_ordered_here(block, operation->device_budget);
    else if (is_in_memory(operation))
        operation->tiling = plan_local(block, scheduler->threads);
    else
        operation->tiling = plan_streamed(block, scheduler->threads);
    if (operation->where == OPERATION_LOCAL || capacity.nodes == 0)
        return;
    capacity.backlog_ns = fmax(capacity.backlog_ns, remote / capacity.speed);
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        capacity.packed_away[side] = 1 - panel_packing_share(operation, side);
        capacity.is_in_file[side] = operation->io[side].context != NULL;
    }
    const struct block_plan plan = plan_nodes(block, operation->kept, &capacity);
    const double tiles = fmin(scheduler->threads, (double)tiling_count(block, operation->tiling));
    const struct block tile = operation_tile(operation, 0).block;
    const double threads = tiles * tile_speedup(&tile, scheduler->threads / tiles);
    const double local_ns = (waiting / scheduler->threads + block_cost(block) / threads) /
                            speed_for(&scheduler->local, block);

    if (isinf(plan.ns) || (operation->where == OPERATION_AUTO && local_ns < gain_min * plan.ns))
        return;
    operation->is_local = false;
    operation->tiling = plan.tiling;
    operation->may_follow_bands = op->has_bands && op->has_bands(block, operation->kept);
}

struct tiling scheduler_tiles_for_devices(const struct scheduler *scheduler,
                                          const struct operation *operation)
{
    const struct capacity capacity = capacity_for(scheduler, operation, 0);

    return plan_for_devices(&operation->block, operation->kept, operation->tiling, &capacity);
}

static double finish_ns(const struct node_queue *node, const struct operation *operation,
                        const struct tile *tile)
{
    const bool is_only =
        operation->blocks == 1 && !dispatch_op_of(&operation->block)->is_interactive;

    return forecast_backlog_ns(node, operation) + forecast_block_ns(node, &tile->block) +
           (is_only ? forecast_transfer_ns(node, operation, tile) : 0);
}

static struct standing standing_of(const struct node_queue *node, const struct operation *operation)
{
    if (!queue_is_present(node) || node->memory < operation->needed)
        return (struct standing){.fitness = FITNESS_NONE};
    if (node->supply.is_late)
        return (struct standing){.fitness = FITNESS_LATE};
    const struct tile tile = operation_typical_tile(operation);
    const double ns = finish_ns(node, operation, &tile);

    return (struct standing){.fitness = FITNESS_ABLE,
                             .best_ns = region_is_due(node, operation) ? ns : (double)INFINITY,
                             .earliest_ns = ns,
                             .speed = speed_for(&node->speed, &tile.block) * node->threads};
}

/* false: there is no memory, and the operation has failed. */
static bool open_ranking(const struct scheduler *scheduler, struct operation *operation)
{
    operation->ranking = ranking_open(scheduler->end);
    operation->survey.uses_left = 0;
    if (!operation->ranking) {
        operation->error = operation_no_memory;
        return false;
    }
    for (uint32_t i = 0; i < scheduler->end; i++)
        ranking_set(operation->ranking, i, standing_of(scheduler->nodes[i], operation));
    overlap_order_tiles(scheduler, operation, ranking_total(operation->ranking).speed);
    return true;
}

void scheduler_on_change(const struct scheduler *scheduler, struct operation *operation,
                         uint32_t idx)
{
    if (operation->state == OPERATION_RUNNING && !operation->error && !operation->is_local)
        bands_assign(scheduler->nodes[idx], operation);
    if (!operation->ranking)
        return;
    if (idx < operation->ranking->leaves && operation->tasks.taken < operation->blocks) {
        ranking_set(operation->ranking, idx, standing_of(scheduler->nodes[idx], operation));
        return;
    }
    free(operation->ranking);
    operation->ranking = NULL;
}

struct staged_tile {
    struct stages stages;
    uint64_t idx;
};

static int compare_stages(const void *a, const void *b)
{
    const struct staged_tile *left = a, *right = b;
    const int by_stage =
        (left->stages.tile > right->stages.tile) - (left->stages.tile < right->stages.tile);

    return by_stage != 0 ? by_stage : (left->idx > right->idx) - (left->idx < right->idx);
}

static void sort_by_stage(const struct operation *operation, struct staged_tile *tiles,
                          size_t count)
{
    for (size_t i = 0; i < count; i++)
        tiles[i].stages = stages_of(operation, tiles[i].idx);
    qsort(tiles, count, sizeof *tiles, compare_stages);
}

static void assign_region(struct node_queue *node, struct operation *operation, uint64_t wanted)
{
    const struct assignment *latest = TAILQ_LAST(&node->assignments, assignment_list);
    /* Tiles that will run on different threads need their panels at the same time. */
    const bool extends = wanted == 1 && latest && latest->operation == operation &&
                         latest->reserved < latest->slices;
    const uint64_t part_size = region_part_size(node, operation, wanted);
    struct staged_tile tiles[BLOCK_DEPTH_MAX];
    uint64_t count = 0, idx;

    assert(wanted <= BLOCK_DEPTH_MAX);
    while (count < wanted && tasks_take(&operation->tasks, node->member->id, &idx))
        tiles[count++] = (struct staged_tile){.idx = idx};
    if (operation->staged_rate_max > 0)
        sort_by_stage(operation, tiles, count);
    for (uint64_t i = 0; i < count; i++) {
        node->regions += !extends && i % part_size == 0;
        struct assignment *assignment = queue_assign(node, operation, tiles[i].idx);

        if (assignment)
            assignment->stages = tiles[i].stages;
    }
}

enum scheduler_result scheduler_assign(struct scheduler *scheduler, struct operation *operation)
{
    const double rate = scheduler->network.link.peak;

    /* The stages of different operations cannot be compared. */
    panel_network_set_staged(&scheduler->network, !scheduler->is_shared && rate > 0 &&
                                                      rate < operation->staged_rate_max);
    if (operation->tasks.taken == operation->blocks ||
        (!operation->ranking && !open_ranking(scheduler, operation)))
        return SCHEDULER_WAIT;
    for (;;) {
        const struct standing all = ranking_total(operation->ranking);

        if (all.fitness <= FITNESS_LATE)
            return all.fitness == FITNESS_LATE ? SCHEDULER_ALL_LATE : SCHEDULER_NO_NODE;
        if (isinf(all.best_ns) || all.best_ns > fmax(tolerance * all.earliest_ns,
                                                     operation_cost_left(operation) / all.speed))
            return SCHEDULER_WAIT;
        /* The membership may have dropped the node since it was ranked. */
        struct node_queue *node = scheduler->nodes[all.best];
        working_memory_fit(scheduler, node, operation, all.speed);
        struct standing own = standing_of(node, operation);
        const bool is_due = own.fitness == all.fitness && !isinf(own.best_ns);

        const uint64_t count = is_due ? region_size(scheduler, node, operation) : 0;

        if (is_due && (count > 0 || node->count == 0) && !region_awaits_device(node, operation)) {
            operation->staged_rate_max = overlap_staged_rate_max(node, operation, all.speed);
            assign_region(node, operation, count > 0 ? count : 1);
            return SCHEDULER_ASSIGNED;
        }
        own.best_ns = (double)INFINITY; /* until its next change, or the next tick */
        ranking_set(operation->ranking, all.best, own);
    }
}
