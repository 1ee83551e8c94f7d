/* SPDX-License-Identifier: MIT */
#include <cluster/proto/ops/op.h>

#include <cluster/proto/matches.h>

#include <math.h>

enum { COST_PER_SCORE = 48, SCREENED_ROWS_MIN = 128, SCREENED_TOP_MAX = 64, FULL_COST_VALUES = 64 };

static const double screened_cost = 0.45;

static bool is_valid(const struct block *block)
{
    const struct search_options *search = &block->search;
    const bool has_rows = !block->transposed[BLOCK_A] && block->transposed[BLOCK_B];

    return block->batch == 1 && has_rows && block->exact && block->k <= BLOCK_SEARCH_K_MAX &&
           search->metric <= SEARCH_EUCLIDEAN && search->top <= INT32_MAX &&
           !isnan(search->threshold);
}

/* A search multiplies in f32 whatever its type, or usually in 8 bits, and then looks at each score.
 * Preparing the rows and collecting the matches use up that gain if the rows are short or few, or
 * if `top` is large.  The data decides the rest, which measured speeds then show. */
static double flop_cost(const struct block *block)
{
    const bool gains = block->m >= SCREENED_ROWS_MIN && block->n >= SCREENED_ROWS_MIN &&
                       block->k > FULL_COST_VALUES && block->search.top <= SCREENED_TOP_MAX;
    const double cheaper_share = gains ? 1 - FULL_COST_VALUES / (double)block->k : 0;

    return 1 - cheaper_share * (1 - screened_cost) + COST_PER_SCORE / (2 * (double)block->k);
}

const struct shape_op shape_op_search = {
    .has_factors = true,
    .has_bounds = true,
    .is_screened = true,
    .is_valid = is_valid,
    .result_len = matches_len,
    .flop_cost = flop_cost,
};
