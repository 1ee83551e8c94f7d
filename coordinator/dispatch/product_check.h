/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_PRODUCT_CHECK_H
#define COORDINATOR_DISPATCH_PRODUCT_CHECK_H

/*
 * Is this tile of C right?  Freivalds: C r = A (B r) for a random r costs O(n^2) where the product
 * costs O(n^3).  A tile that fails is recomputed here and replaced.  It counts as wrong only if it
 * differs by more than rounding can explain, since nodes may use different kernels.
 */

#include <blocks/tile_compute.h>

/* One thread's state: B r for the latest B.  It starts zeroed. */
struct checker {
    uint64_t seed;
    const void *b;
    double *r, *b_max;   /* (n): 1 or -1, and the largest magnitude in each column of B */
    double *br, *abs_br; /* (k): B r, and the sums of |B| that bound its rounding */
};

void checker_close(struct checker *checker);

enum check_result { CHECK_RIGHT, CHECK_WRONG, CHECK_NO_MEMORY };

/* Each operation needs a seed of its own. */
enum check_result check_tile(struct checker *checker, const struct tile *tile,
                             const struct block_data *data, uint64_t seed);

#endif
