/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_DENSE_H
#define NN_SRC_DENSE_H

/*
 * The backward pass of a dense layer in pieces.  The gradient of its weight is the product of two
 * factors, dy (units, count) and x transposed (count, inputs), which can be multiplied later, tile
 * by tile.  The bits are those of op_dense.backward.
 */
#include "op.h"

size_t dense_factors_size(const struct node *node, size_t count); /* floats */

/* Writes the factors, and the gradient of the bias if there is one.  Does not use pass->grad.
 * False: the layer's gradient is not finite. */
bool dense_factor(const struct op_pass *pass, float *factors, float *bias);

/* Where a tile goes, as in nn_packed_merge. */
struct tile_stack {
    float *top; /* (tile->rows, tile->cols) */
    size_t merges, stride;
};

/* Computes a tile of the weight's gradient. */
void dense_expand(const struct node *node, const float *factors, size_t count,
                  const struct nn_tile *tile, struct tile_stack out);

/* Writes pass->dx[0].  Call it after dense_factor. */
void dense_input_gradient(const struct op_pass *pass);

#endif
