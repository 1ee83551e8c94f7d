/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_PRODUCT_CHECK_H
#define COORDINATOR_DISPATCH_PRODUCT_CHECK_H

/*
 * Checks a tile that a node has returned.  One that fails Freivalds' test is recomputed here and
 * replaced.  It counts as wrong only if it differs by more than rounding can explain, since nodes
 * may use different kernels.
 */

#include <coordinator/dispatch/tile_io.h>

/* Checks the packed result of a product's tile `idx`, and corrects it in place.  Each
 * operation needs a seed of its own.  Returns NULL, or an error message if it could not decide. */
const char *check_product(struct tile_io *io, uint64_t idx, void *result, uint64_t seed,
                          bool *wrong);

/* The same for a sum.  It is always recomputed, since a test would cost as much. */
const char *check_sum(struct tile_io *io, uint64_t idx, void *result, bool *wrong);

#endif
