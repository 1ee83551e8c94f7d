/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_OPS_DENSE_H
#define COORDINATOR_DISPATCH_OPS_DENSE_H

/* The entries of dispatch_op that serve every operation whose result is a matrix. */

#include <coordinator/dispatch/local_task.h>

double dense_returned_len(const struct block *whole, struct tiling tiling);
size_t dense_due_len(const struct operation *operation, const struct block *tile);
double dense_region_tiles(const struct operation *operation, const struct block *tile, double len);
const char *dense_compute(struct tile_io *io, struct scratch *result, uint64_t idx);

/* One step of that, except in a band: the tile's slice `idx`.  The tile's panel of C addresses `c`.
 */
const char *dense_compute_slice(struct tile_io *io, const struct tile *tile, uint64_t idx, void *c);

/* Computes and stores the same tile of `count` consecutive segments, in one launch if the device
 * can. */
const char *dense_compute_segments(struct tile_io *io, struct scratch *result, uint64_t first,
                                   uint64_t count);

/* It does not check. */
const char *dense_store(struct tile_io *io, struct local_task *task);

#endif
