/* SPDX-License-Identifier: MIT */
#include <cluster/proto/ops/op.h>

#include <cluster/proto/matches.h>

#include <math.h>

enum { COST_PER_SCORE = 48 };

static bool is_valid(const struct block *block)
{
    const struct search_options *search = &block->search;
    const bool has_rows = !block->transposed[BLOCK_A] && block->transposed[BLOCK_B];

    return block->batch == 1 && has_rows && block->exact && block->k <= BLOCK_SEARCH_K_MAX &&
           search->metric <= SEARCH_EUCLIDEAN && search->top <= INT32_MAX &&
           !isnan(search->threshold);
}

/* A search multiplies in f32 whatever its type, and then looks at each score. */
static double flop_cost(const struct block *block)
{
    return 1 + COST_PER_SCORE / (2 * (double)block->k);
}

const struct shape_op shape_op_search = {
    .has_factors = true,
    .has_bounds = true,
    .is_valid = is_valid,
    .result_len = matches_len,
    .flop_cost = flop_cost,
};
