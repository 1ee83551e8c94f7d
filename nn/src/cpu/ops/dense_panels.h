/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_DENSE_PANELS_H
#define NN_SRC_DENSE_PANELS_H

/*
 * A dense layer's output, or its gradient by the input, for several leaves at once.  Each panel of
 * the weight is fetched once for all of them.  The bits are those of op_dense.
 */
#include "op.h"

enum { PANELS_SAMPLES_MAX = 256 /* of a leaf */ };

enum dense_product { DENSE_OUTPUT, DENSE_INPUT_GRADIENT };

struct dense_leaf {
    struct op_pass pass;
    uint64_t *masks; /* dense_masks_count of them */
    bool skips;      /* the masks are set, and using them pays */
    size_t cost;     /* of one column of the product, as in dense_skipping_cost */
};

size_t dense_masks_count(const struct node *node, size_t samples);

/* Finds the zeros of the leaf's x, or of its dy, which has been through the tail. */
void dense_mark(struct dense_leaf *leaf, enum dense_product product);

/* Writes y or dx[0] of leaves that are marked for this product, on the threads of their passes. */
void dense_multiply(const struct dense_leaf *leaves, size_t count, enum dense_product product);

#endif
