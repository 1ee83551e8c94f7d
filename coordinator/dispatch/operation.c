/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/operation.h>

#include <blocks/inference.h>

enum { QUICK_COST = 1 << 26 };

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

    if (operation->kept[side])
        return operation->keys[side];
    if (side == BLOCK_A || !operation->data.terms)
        return chain(hash, operation->data.operands[side], block_len(block, side));
    for (size_t i = 0; i < block->k; i++)
        hash = chain(hash, operation->data.terms[i], block_len(block, BLOCK_C));
    return hash;
}

void operation_set_keys(struct operation *operation)
{
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++)
        operation->keys[side] = key_of(operation, side);
}

struct tile operation_tile(const struct operation *operation, uint64_t idx)
{
    return tiling_at(&operation->block, operation->tiling, idx);
}

double operation_cost_left(const struct operation *operation)
{
    const struct tile tile = operation_tile(operation, 0);

    return block_cost(&tile.block) * (double)(operation->blocks - operation->tasks.done);
}

bool operation_is_quick(const struct operation *operation)
{
    const struct block *block = &operation->block;

    return (block->op == BLOCK_INFER && block->m <= INFERENCE_BATCH) ||
           block_cost(block) < QUICK_COST;
}
