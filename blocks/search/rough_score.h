/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_SEARCH_ROUGH_SCORE_H
#define BLOCKS_SEARCH_ROUGH_SCORE_H

/*
 * A second test for a pair that has survived screening in 8 bits only because of its margins.  It
 * sums the score's terms in float32, which takes a fraction of the time of an exact score if both
 * rows are in the cache, or long.
 */

#include <blocks/search/exact_score.h>

/* Whether the test is possible, and faster than exact_score. */
bool rough_score_suits(const struct block *block);

/* Sets a pair's score to -INFINITY if its exact score is certain to be below its bound, and
 * otherwise leaves it as it is. */
void rough_score_rule_out(const struct block *block, const struct scored_pair *pairs,
                          const float *bounds, size_t count);

#endif
