/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/operation.h>

#include <blocks/device_panels.h>
#include <blocks/matrix_device.h>
#include <blocks/ops/op.h>
#include <cluster/proto/ops/op.h>
#include <coordinator/dispatch/bands/band_tiles.h>
#include <nn/nn.h>

enum { QUICK_COST = 1 << 26 };

const char operation_no_memory[] = "not enough memory for the tiles";

bool operation_needs_hash(const struct operation *operation, enum block_side side)
{
    return operation->client != 0 && !operation->kept[side] && !operation->io[side].context;
}

static uint64_t chain(uint64_t hash, const void *bytes, size_t len)
{
    const uint64_t pair[] = {hash, nn_hash64(bytes, len)};

    return nn_hash64(pair, sizeof pair);
}

/* The client is part of the key, so one that changes an operand in use spoils only its own. */
static uint64_t key_of(const struct operation *operation, enum block_side side)
{
    const struct block *block = &operation->block;
    uint64_t hash = operation->client;

    if (!operation_needs_hash(operation, side))
        return operation->keys[side];
    if (side == BLOCK_A || !operation->data.terms)
        return chain(hash, operation->data.operands[side], block_len(block, side));
    for (size_t i = 0; i < block->k; i++)
        hash = chain(hash, operation->data.terms[i], block_len(block, BLOCK_C));
    return hash;
}

void operation_set_keys(struct operation *operation)
{
    operation->keys[BLOCK_A] = key_of(operation, BLOCK_A);
    operation->keys[BLOCK_B] =
        operation->block.symmetric ? operation->keys[BLOCK_A] : key_of(operation, BLOCK_B);
}

bool operation_runs_along_inner(const struct operation *operation, enum block_side side)
{
    const bool has_inner_rows = operation->block.transposed[side] == (side == BLOCK_B);

    return has_inner_rows != operation->is_by_columns[side];
}

bool operation_shares_panels(const struct operation *operation, enum block_side side)
{
    const struct block *block = &operation->block;
    const struct tiling *tiling = &operation->tiling;

    if (block->broadcast[side] && tiling->batch < block->batch)
        return true;
    return side == BLOCK_A ? tiling->n < block->n : tiling->m < block->m;
}

bool operation_is_square(const struct operation *operation)
{
    const struct block *block = &operation->block;
    const uint64_t *keys = operation->keys;
    const bool has_one_key = keys[BLOCK_A] != 0 && keys[BLOCK_A] == keys[BLOCK_B];
    const bool is_square = block->m == block->k && block->n == block->k;
    const bool is_stored_alike = block->transposed[BLOCK_A] == block->transposed[BLOCK_B] &&
                                 block->broadcast[BLOCK_A] == block->broadcast[BLOCK_B] &&
                                 block->stored[BLOCK_A] == block->stored[BLOCK_B];

    return shape_op_of(block)->has_slices && has_one_key && is_square && is_stored_alike;
}

uint64_t operation_cache_key(const struct operation *operation, enum block_side side)
{
    const bool may_recur = operation_needs_hash(operation, side) ||
                           (operation->client != 0 && operation->selections[side]);
    const bool is_reused = operation->kept[side] || may_recur ||
                           operation->keys[BLOCK_A] == operation->keys[BLOCK_B] ||
                           operation_shares_panels(operation, side);

    return is_reused ? operation->keys[side] : 0;
}

/* The rounded rows of a search end with it. */
static bool keeps_device_panels(const struct operation *operation, enum block_side side)
{
    return operation->kept[side] && operation->block.is_ordered;
}

void operation_name_device_panels(struct operation *operation)
{
    uint64_t *owners = operation->device_owners;
    const bool may_use_device = operation->block.is_ordered || operation->block.has_device;

    for (enum block_side side = BLOCK_A; side <= BLOCK_B && may_use_device; side++) {
        if (side == BLOCK_B && operation->block.symmetric)
            owners[side] = owners[BLOCK_A];
        else if (keeps_device_panels(operation, side))
            owners[side] = device_panels_owner_of_key(operation->keys[side]);
        else if (operation_shares_panels(operation, side))
            owners[side] = device_panels_new_owner();
    }
}

void operation_forget_device_panels(const struct operation *operation, struct matrix_device *device)
{
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++)
        if (!keeps_device_panels(operation, side))
            device_panels_forget(matrix_device_panels(device), operation->device_owners[side]);
}

const char *operation_device(const struct operation *operation, const struct matrix_device *device)
{
    const bool is_here = operation->block.has_device && !block_depends_on_kernel(&operation->block);

    return operation->remote_blocks > 0 ? "nodes" : matrix_device_name(is_here ? device : NULL);
}

bool operation_is_held_by(const struct operation *operation, uint64_t idx, uint32_t member_id)
{
    const struct task *task = &operation->tasks.all[idx];

    return !task->done && task->holders[0] == member_id;
}

uint64_t operation_tiles_count(const struct operation *operation)
{
    const struct band_tiles *tiles = operation->band_tiles;

    return tiles ? tiles->count : tiling_count(&operation->block, operation->tiling);
}

size_t operation_partials_len(const struct operation *operation)
{
    const struct band_tiles *tiles = operation->band_tiles;
    const uint64_t segments = tiling_segments(&operation->block, operation->tiling);

    if (tiles)
        return band_tiles_have_partials(tiles) ? tiles->count * tiles->tile_len : 0;
    return segments > 1 ? segments * block_len(&operation->block, BLOCK_C) : 0;
}

struct tile operation_tile(const struct operation *operation, uint64_t idx)
{
    if (operation->band_tiles)
        return band_tile_at(operation->band_tiles, &operation->block, operation->tiling, idx);
    return tiling_at(&operation->block, operation->tiling, idx);
}

struct tile operation_typical_tile(const struct operation *operation)
{
    struct tile tile = operation_tile(operation, 0);

    tile.block.mirrored = tile.block.symmetric && tile.block.m < operation->block.m;
    tile.block.symmetric &= !tile.block.mirrored;
    return tile;
}

double operation_cost_left(const struct operation *operation)
{
    const struct tile tile = operation_typical_tile(operation);

    return block_cost(&tile.block) * (double)(operation->blocks - operation->tasks.done);
}

bool operation_is_quick(const struct operation *operation)
{
    const struct block *block = &operation->block;

    return block->m <= tile_op_of(block)->quick_rows || block_cost(block) < QUICK_COST;
}
