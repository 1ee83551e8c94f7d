/* SPDX-License-Identifier: MIT */
#include <blocks/ops/op.h>

static bool combine(struct tile_context *context, const struct tile *tile,
                    const struct block_data *data)
{
    const void *terms[BLOCK_TERMS_MAX];

    (void)context;
    for (size_t i = 0; i < tile->block.k; i++)
        terms[i] = tile_row(tile, data, BLOCK_B, i);
    nn_weighted_sum(&(struct nn_weighted_sum){.elements = tile->block.n,
                                              .count = tile->block.k,
                                              .f64 = tile->block.f64,
                                              .weights = data->operands[BLOCK_A],
                                              .terms = terms,
                                              .c = tile_result(tile, data, 0)});
    return true;
}

const struct tile_op tile_op_sum = {.compute = combine};
