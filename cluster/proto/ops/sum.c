/* SPDX-License-Identifier: MIT */
#include <cluster/proto/ops/op.h>

static bool is_valid(const struct block *block)
{
    return block->m == 1 && block->k <= BLOCK_TERMS_MAX;
}

static size_t weights_len(const struct block *block)
{
    return block->k * sizeof(double);
}

const struct shape_op shape_op_sum = {
    .is_vector = true,
    .is_valid = is_valid,
    .whole_len[BLOCK_A] = weights_len,
};
