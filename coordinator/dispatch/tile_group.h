/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_TILE_GROUP_H
#define COORDINATOR_DISPATCH_TILE_GROUP_H

/*
 * The tiles of a thin product that one of the coordinator's threads computes as one task, so that
 * it reads long runs.  Grouping changes no tile's arithmetic, and so no bits.
 *
 * In A'y, a tile is a column of panels, with a short piece of every row of the file.  Tiles that
 * lie side by side advance together, slice by slice, and so read the file once even if it is larger
 * than memory.  In A x, a group has the same rows of consecutive segments.  If there is only one
 * segment, a tile already has whole rows, and its group just saves the cost of many short tasks.
 *
 * On a device, a group of any product is the same tile of consecutive segments, and is one launch.
 */

#include <coordinator/dispatch/tile_io.h>

enum { TILE_GROUP_THIN_MAX = 128 }; /* vectors of a product that has groups */

/* The side of a thin product's large operand. */
static inline enum block_side tile_group_large_side(const struct block *block)
{
    return block->m >= block->n ? BLOCK_A : BLOCK_B;
}

/* Whether it is a product of a matrix with few vectors. */
bool tile_group_is_thin(const struct block *block);

/* From the number of one tile of a group to that of the next. */
uint64_t tile_group_step(const struct operation *operation);

/* The most tiles from `first` on that may form a group, if so many threads share the operation.  At
 * least 1.  Any shorter run from `first` on is a group too. */
uint64_t tile_group_limit(const struct operation *operation, uint64_t first, uint32_t threads);

/* Gives the holder of `first` the free tiles that follow it, within that limit.  Returns their
 * number. */
uint64_t tile_group_take(struct operation *operation, uint64_t first, uint32_t threads,
                         uint32_t holder);

/* How many slices of a node's tile should get their panels before the next tile of its region has a
 * turn, so that the large operand's file is read strip by strip.  At least 1. */
uint64_t tile_group_slices_in_turn(const struct operation *operation, const struct tile *tile);

/* Computes and stores a group's tiles, as dense_compute does for each. */
const char *tile_group_compute(struct tile_io *io, struct scratch *result, uint64_t first,
                               uint64_t count);

#endif
