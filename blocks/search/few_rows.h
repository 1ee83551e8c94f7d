/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_SEARCH_FEW_ROWS_H
#define BLOCKS_SEARCH_FEW_ROWS_H

/*
 * The best matches of many rows among a few, such as the centres of k-means.  Preparing a row of A
 * for the filter would cost more than all its exact scores.  So every pair is scored, with one row
 * of A in each lane of a vector.  If only the best match of long float32 rows is wanted, a product
 * in float32 usually shows which pair that is, and only that one is scored.  Either way, the result
 * is that of any other search of the tile.
 */

#include <blocks/search/search_tile.h>

bool few_rows_suit(const struct block *block);

/* The bytes that few_rows_search needs. */
size_t few_rows_scratch_len(const struct block *block);

/* Appends to the task's list, which has space for `top` matches of each row.  If a row of A has a
 * value that is not finite, so are its distances and dot products, and without bounds it has them
 * as its matches. */
void few_rows_search(void *scratch, const struct block *block, const void *const operands[2],
                     const struct search_task *task);

#endif
