/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_DENSE_H
#define NN_SRC_DENSE_H

/*
 * The backward pass of a dense layer in pieces.  The gradient of its weight is the product of two
 * factors, dy (units, count) and x transposed (count, inputs), which can be multiplied later, tile
 * by tile.  The bits are those of op_dense.backward.
 */
#include "../../base/sizes.h"
#include "../kernels/tiles.h"
#include "nn/internal/merge.h"
#include "op.h"

/* The products for some units of pass->y before the tail, and for some inputs of pass->dx[0]. */
struct rows dense_output_job(const struct op_pass *pass, struct range part);
struct rows dense_input_gradient_job(const struct op_pass *pass, struct range part);

/* Writes some units of pass->y, on this thread.  next_x is a hint that the weights are in the cache
 * and that this x is read next; or NULL. */
void dense_output_range(const struct op_pass *pass, struct range part, const float *next_x);

/* What one column of a product costs, in multiply-adds of struct rows, if it skips the zeros among
 * so many operands. */
size_t dense_skipping_cost(size_t operands, size_t nonzeros);

bool dense_factors_are_smaller(const struct node *node, size_t count); /* than the weight */
size_t dense_factors_size(const struct node *node, size_t count);      /* floats */

/* A pass that has its dy here saves dense_factor a copy. */
float *dense_factors_dy(const struct node *node, float *factors, size_t count);

/* Writes the factors, and the gradient of the bias if there is one.  Does not use pass->grad.
 * False: the layer's gradient is not finite. */
bool dense_factor(const struct op_pass *pass, float *factors, float *bias);

/* The same in two halves, of which the first may run during the forward pass. */
void dense_factor_x(const struct op_pass *pass, float *factors);
bool dense_factor_dy(const struct op_pass *pass, float *factors, float *bias);

/* Computes a tile of the weight's gradient. */
void dense_expand(const struct node *node, const float *factors, size_t count,
                  const struct nn_tile *tile, const struct nn_merge *out);

/* Writes pass->dx[0].  Call it after dense_factor. */
void dense_input_gradient(const struct op_pass *pass);

/* The same for some inputs, on this thread. */
void dense_input_gradient_range(const struct op_pass *pass, struct range part);

#endif
