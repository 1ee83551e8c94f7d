/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_ORDERS_H
#define NN_SRC_ORDERS_H

/*
 * The rules that choose the order of a sum, and with it the bits of a result.  Every device asks
 * them, and none has a rule of its own.
 *
 * A *chain* is s = fma(a, b, s), term after term, from +0 unless a start is named.  A sum in
 * *lanes* is 16 chains or plain sums from +0: float f of each row goes to lane f mod 16, and then
 * lane i takes lane i + 8, i + 4, i + 2 and i + 1.
 */
#include "graph.h"

enum {
    PARTIAL_SUMS = 16,    /* the number of lanes */
    SUBTOTAL_SAMPLES = 16 /* see add_losses */
};

/* Does training compute all three products of this node by Winograd's F(4x4, 3x3)?  Each of the 36
 * points is then a chain over the channels, or for the weight's gradient over (tile, sample).  The
 * bias is added last.  Otherwise an output is one chain over (channel, tap row, tap column), from
 * the bias. */
bool winograd_applies(const struct node *node);

/* Do evaluation and inference use it too?  A prediction must not depend on the size of its batch,
 * so they do only where it pays for a single image. */
bool winograd_predicts(const struct node *node);

/* The outputs that the tiles cover, from the top left: those that `pool` reads, or all if it is
 * NULL.  `pool` is that of the node's tail.  The tiles of the output and of the weight's gradient
 * follow from this shape, and an output's bits depend on its place in its tile. */
struct nn_shape winograd_outputs(const struct node *node, const struct node *pool);

/* Does the forward pass of a softmax or a layer norm add up the values of a sample in lanes, as one
 * row?  Otherwise it goes value after value. */
bool has_partial_sums(const struct node *node);

/* The gradient of a convolution's bias, and without Winograd's algorithm or rounding that of its
 * weight, is summed in lanes.  This is the number of equal rows into which that splits a channel of
 * dy (y, x, sample): the height of the image, or 1 for a 1 x 1 kernel without a stride or a pool.
 * `pool` is that of the node's tail, or NULL. */
size_t conv_sum_rows(const struct node *node, const struct node *pool);

/* Does training round the operands of this dense or conv node to bfloat16?  Evaluation never does.
 * Every product is then one chain, even a convolution's weight gradient and a lone dense sample. */
bool rounded_applies(const struct node *node);

/* Is an output of a dense layer summed in lanes over its inputs, as one row, with the bias added
 * last?  Otherwise it is a chain over the inputs, from the bias.  `samples` counts those of the
 * leaf.  Does not apply to rounded products. */
static inline bool dense_sums_in_lanes(size_t samples)
{
    return samples == 1;
}

/* Returns `total` plus the losses of `count` samples.  Each SUBTOTAL_SAMPLES of them are added up
 * first, from 0.  A leaf starts from a total of 0, and may be cut at multiples of that number. */
double add_losses(double total, const double *losses, size_t count);

#endif
