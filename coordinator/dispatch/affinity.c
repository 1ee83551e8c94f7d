/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/affinity.h>

#include <coordinator/dispatch/region.h>

#include <stdlib.h>

/* A list of tiles for each node.  The number of tiles marks its end. */
struct affinity {
    uint64_t first[MEMBERS_MAX]; /* by member index */
    uint64_t next[];             /* by tile */
};

enum { TILES_PER_THREAD = 64 }; /* they are often short, and only their small operand travels */

/* A node's tiles beyond this many even shares are offered to all, so that a newcomer gets some. */
static const double shares_max = 1.5;

static enum block_side larger_side(const struct operation *operation)
{
    const struct block *block = &operation->block;

    return block_len(block, BLOCK_A) >= block_len(block, BLOCK_B) ? BLOCK_A : BLOCK_B;
}

/* Of the nodes that have the tile's first panel, the one with the fewest tiles so far; or NULL. */
static const struct member *choose_holder(const struct scheduler *scheduler,
                                          const struct operation *operation, uint64_t idx,
                                          const uint32_t counts[MEMBERS_MAX])
{
    const enum block_side side = larger_side(operation);
    const struct tile tile = operation_tile(operation, idx);
    const struct tile slice = tile_slice(&tile, operation->tiling, 0);
    const struct cache_entry *entry =
        directory_find(&scheduler->network.directory, operation->keys[side], &slice.panels[side]);
    const struct member *best = NULL;

    for (; entry; entry = LIST_NEXT(entry, copy)) {
        const struct member *member = panel_supply_of(entry)->member;

        if (queue_can_work_on(scheduler->nodes[member->idx], operation) &&
            (!best || counts[member->idx] < counts[best->idx]))
            best = member;
    }
    return best;
}

/* Without memory for the lists, the tiles are assigned like any others. */
void affinity_open(const struct scheduler *scheduler, struct operation *operation)
{
    const enum block_side side = larger_side(operation);
    uint32_t counts[MEMBERS_MAX] = {0}, nodes = 0;

    if (operation->is_local || operation->blocks == 1 || operation_shares_panels(operation, side) ||
        operation_cache_key(operation, side) == 0)
        return;
    struct affinity *affinity =
        malloc(sizeof *affinity + operation->blocks * sizeof *affinity->next);
    if (!affinity)
        return;
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        affinity->first[i] = operation->blocks;
        nodes += queue_can_work_on(scheduler->nodes[i], operation);
    }
    for (uint64_t idx = operation->blocks; idx-- > 0;) {
        const struct member *member = choose_holder(scheduler, operation, idx, counts);

        if (!member || !tasks_is_free(&operation->tasks, idx) ||
            (double)counts[member->idx] * nodes > shares_max * (double)operation->blocks)
            continue;
        tasks_hold(&operation->tasks, member->id, idx);
        counts[member->idx]++;
        affinity->next[idx] = affinity->first[member->idx];
        affinity->first[member->idx] = idx;
    }
    operation->affinity = affinity;
    for (uint32_t i = 0; i < scheduler->end; i++)
        affinity_assign(scheduler->nodes[i], operation);
}

void affinity_assign(struct node_queue *node, struct operation *operation)
{
    if (!operation->affinity || !queue_can_work_on(node, operation))
        return;
    uint64_t *first = &operation->affinity->first[node->member->idx];

    while (*first < operation->blocks && node->count < node->threads * TILES_PER_THREAD &&
           node->result_bytes <= region_bytes_max(node) && queue_capacity(node, operation) > 0) {
        const uint64_t idx = *first;

        *first = operation->affinity->next[idx];
        node->regions++;
        /* If the node was late meanwhile, its tiles were offered to others. */
        if (operation_is_held_by(operation, idx, node->member->id) ||
            tasks_is_free(&operation->tasks, idx))
            queue_assign(node, operation, idx);
    }
}

bool affinity_is_full(const struct node_queue *node, const struct operation *operation,
                      const struct tile *tile)
{
    const enum block_side side = larger_side(operation);
    const struct operand_cache *cache = &node->supply.cache;

    if (!operation->affinity || !operation->kept[side])
        return false;
    const uint64_t needed = block_len(&tile->block, side) + operation->needed;
    return cache->kept_bytes + needed > node->memory;
}
