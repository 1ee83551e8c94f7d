/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/scheduler.h>

#include <math.h>
#include <string.h>

enum {
    SPARE_BLOCKS = 2,         /* one arrives and one leaves while the node computes */
    OVERHEAD_NS = 200000,     /* of a remote block, beyond the round trip */
    SHARED_BYTE_COST = 250,   /* in block_cost, of a byte to or from a node on this machine */
    NODE_CANDIDATES_MAX = 64, /* blocks compared for what the node already holds */
    SPREAD_BLOCKS_MAX = 4096  /* more are taken in order, which needs no search */
};

static const double gain_min = 1.2;  /* estimates are rough, and computing locally is safe */
static const double tolerance = 1.5; /* by which a node may be expected to finish after the rest */

static bool is_present(const struct node_queue *node)
{
    return node && node->threads > 0 && member_is_able(node->member);
}

/* A node that is left out is not measured again, so one low reading could exclude it for good.
 * Within timing noise, a thread counts as equal to the coordinator's if it has only run the short
 * probe, or if it is on the same CPUs. */
static double thread_speed(const struct scheduler *scheduler, const struct node_queue *node,
                           const struct block *block)
{
    const double noise = 2.5, local = speed_for(&scheduler->local, block);
    const double measured = speed_for(&node->speed, block);
    const bool is_close = measured < local && noise * measured > local;

    if (block->op == BLOCK_MULTIPLY && is_close && (node->speed.only_probed || node->shares_cpu))
        return local;
    return measured;
}

static struct capacity capacity_for(const struct scheduler *scheduler,
                                    const struct operation *operation, double waiting)
{
    const struct block *block = &operation->block;
    const double machine = scheduler->cpus * speed_for(&scheduler->local, block);
    struct capacity capacity = {
        .slowest = (double)INFINITY, .link = scheduler->link.rate.now, .memory = UINT64_MAX};
    double shared = 0;

    for (uint32_t i = 0; i < scheduler->end; i++) {
        const struct node_queue *node = scheduler->nodes[i];

        if (!is_present(node) || (node->is_late && operation->where == OPERATION_AUTO))
            continue;
        const double speed = thread_speed(scheduler, node, block) * node->threads;
        capacity.nodes++;
        *(node->shares_cpu ? &shared : &capacity.speed) += speed;
        capacity.slowest = fmin(capacity.slowest, speed);
        capacity.fastest = fmax(capacity.fastest, speed);
        capacity.thread_speed = fmax(capacity.thread_speed, speed / node->threads);
        capacity.latency_ns = fmax(capacity.latency_ns, (double)node->rtt_ns + OVERHEAD_NS);
        capacity.backlog_ns += (queue_backlog_ns(node) - capacity.backlog_ns) / capacity.nodes;
        capacity.memory = node->memory < capacity.memory ? node->memory : capacity.memory;
    }
    if (capacity.speed <= 0) { /* local work and both ends of the transfers take the nodes' cores */
        capacity.backlog_ns += waiting / machine;
        capacity.link = fmin(capacity.link, scheduler->local.blas.now / SHARED_BYTE_COST);
    }
    capacity.speed += fmin(shared, machine);
    return capacity;
}

static struct tiling recall(struct scheduler *scheduler, const struct operation *operation,
                            const struct capacity *capacity, struct tiling tiling)
{
    struct remembered_plan plan = {.kept = {operation->kept[BLOCK_A], operation->kept[BLOCK_B]},
                                   .nodes = capacity->nodes,
                                   .memory = capacity->memory,
                                   .tiling = tiling};

    if (operation->block.op != BLOCK_MULTIPLY)
        return tiling;
    block_encode(&operation->block, plan.block);
    for (size_t i = 0; i < SCHEDULER_PLANS; i++) {
        const struct remembered_plan *old = &scheduler->plans[i];

        if (old->nodes == plan.nodes && old->memory == plan.memory &&
            memcmp(old->kept, plan.kept, sizeof plan.kept) == 0 &&
            memcmp(old->block, plan.block, sizeof plan.block) == 0)
            return old->tiling;
    }
    scheduler->plans[scheduler->plans_made++ % SCHEDULER_PLANS] = plan;
    return tiling;
}

void scheduler_plan(struct scheduler *scheduler, struct operation *operation, double waiting,
                    double remote)
{
    const struct block *block = &operation->block;
    struct capacity capacity = capacity_for(scheduler, operation, waiting);

    operation->is_local = true;
    operation->tiling = plan_local(block, scheduler->threads);
    if (operation->where == OPERATION_LOCAL || capacity.nodes == 0)
        return;
    capacity.backlog_ns = fmax(capacity.backlog_ns, remote / capacity.speed);
    const struct block_plan plan = plan_nodes(block, operation->kept, &capacity);
    const double threads = fmin(scheduler->threads, (double)tiling_count(block, operation->tiling));
    const double local_ns = (waiting / scheduler->threads + block_cost(block) / threads) /
                            speed_for(&scheduler->local, block);

    if (isinf(plan.ns) || (operation->where == OPERATION_AUTO && local_ns < gain_min * plan.ns))
        return;
    operation->is_local = false;
    operation->tiling = recall(scheduler, operation, &capacity, plan.tiling);
}

const struct node_queue *scheduler_idle_node(const struct scheduler *scheduler)
{
    const struct node_queue *idle = NULL;

    for (uint32_t i = 0; i < scheduler->end; i++) {
        const struct node_queue *node = scheduler->nodes[i];

        if (is_present(node) && !node->is_late && node->count == 0 &&
            (!idle || node->progress_ns > idle->progress_ns))
            idle = node;
    }
    return idle;
}

/* The free block of whose operands the node holds the most.  Each node starts its search at its own
 * share of C, which makes the nodes the grid that the plan assumed. */
static uint64_t choose_block(struct node_queue *node, const struct operation *operation,
                             uint64_t start)
{
    size_t most = 0;
    uint64_t best = 0;

    for (uint64_t i = 0, seen = 0; i < operation->blocks && seen < NODE_CANDIDATES_MAX; i++) {
        const uint64_t idx = (start + i) % operation->blocks;

        if (!tasks_is_free(&operation->tasks, idx))
            continue;
        const struct tile tile = operation_tile(operation, idx);
        const size_t all = block_len(&tile.block, BLOCK_A) + block_len(&tile.block, BLOCK_B);
        const size_t held = all - queue_missing(node, operation, &tile);
        if (seen++ == 0 || held > most) {
            most = held;
            best = idx;
        }
    }
    return best;
}

static bool has_room(const struct node_queue *node, const struct operation *operation)
{
    const bool fills_node = !operation->block.exact && operation->blocks > 1;

    return node->count < (fills_node ? 1 : node->threads) + SPARE_BLOCKS &&
           node->count < BLOCK_DEPTH_MAX;
}

static double finish_ns(struct node_queue *node, const struct operation *operation,
                        const struct tile *tile)
{
    const bool is_only = operation->blocks == 1 && operation->block.op != BLOCK_INFER;
    const size_t missing = is_only ? queue_missing(node, operation, tile) : 0;

    return queue_backlog_ns(node) + queue_block_ns(node, &tile->block) +
           (double)missing / node->link->rate.now;
}

enum scheduler_result scheduler_assign(struct scheduler *scheduler, struct operation *operation)
{
    const uint64_t memory = plan_memory(&operation->block, operation->tiling);
    const struct tile tile = operation_tile(operation, 0);
    double best_ns = (double)INFINITY, earliest_ns = (double)INFINITY, speed = 0;
    struct node_queue *best = NULL;
    uint64_t nodes = 0, late = 0, rank = 0, idx;

    if (!tasks_peek(&operation->tasks, &idx))
        return SCHEDULER_WAIT;
    for (uint32_t i = 0; i < scheduler->end; i++) {
        struct node_queue *node = scheduler->nodes[i];

        if (!is_present(node) || node->memory < memory)
            continue;
        late += node->is_late;
        if (node->is_late)
            continue;
        const double ns = finish_ns(node, operation, &tile);
        earliest_ns = fmin(earliest_ns, ns);
        speed += speed_for(&node->speed, &tile.block) * node->threads;
        if (ns < best_ns && has_room(node, operation)) {
            best = node;
            best_ns = ns;
            rank = nodes;
        }
        nodes++;
    }
    if (nodes == 0)
        return late > 0 ? SCHEDULER_ALL_LATE : SCHEDULER_NO_NODE;
    if (!best || best_ns > fmax(tolerance * earliest_ns, operation_cost_left(operation) / speed))
        return SCHEDULER_WAIT;
    if (!operation->block.exact && operation->blocks <= SPREAD_BLOCKS_MAX)
        idx = choose_block(best, operation, rank * operation->blocks / nodes);
    tasks_hold(&operation->tasks, best->member->id, idx);
    queue_assign(best, operation, idx);
    return SCHEDULER_ASSIGNED;
}
