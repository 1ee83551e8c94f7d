/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_SIGNS_H
#define NN_SRC_SIGNS_H

/*
 * One bit for each output of a ReLU, set if it is positive.  That is all that the backward pass
 * needs of it.  To gate a gradient is to zero it where the bit is clear.
 *
 * DESIGN: in a residual network the gradient by a block's output is also the gradient by its
 * shortcut, once it is gated.  The convolution that completes this gradient gates it while it is in
 * the cache.  The block before then only reads it, and hands the same memory on to its shortcut.
 */
#include "../../base/sizes.h"
#include "../../model/graph.h"

/* Every channel starts at a byte of its own, so that threads can share the channels. */
static inline size_t signs_channel_len(struct nn_shape shape, size_t count)
{
    return div_ceil((size_t)shape.height * shape.width * count, 8);
}

static inline size_t signs_floats(struct nn_shape shape, size_t count)
{
    return div_ceil(shape.channels * signs_channel_len(shape, count), sizeof(float));
}

#endif
