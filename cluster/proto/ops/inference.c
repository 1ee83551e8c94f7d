/* SPDX-License-Identifier: MIT */
#include <cluster/proto/ops/op.h>

static bool is_valid(const struct block *block)
{
    return !block->f64 && block->model_len > 0;
}

static size_t model_len(const struct block *block)
{
    return block->model_len;
}

static double row_flops(const struct block *block)
{
    return (double)block->sample_flops;
}

const struct shape_op shape_op_inference = {
    .is_valid = is_valid,
    .whole_len[BLOCK_B] = model_len,
    .row_flops = row_flops,
};
