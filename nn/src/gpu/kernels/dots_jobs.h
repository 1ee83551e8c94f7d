/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_DOTS_JOBS_H
#define NN_SRC_GPU_DOTS_JOBS_H

/*
 * The gradients of a convolution's weights and of any bias, for the leaf BLOCK_Y and the group
 * BLOCK_Z.  Float f of each row (x, sample) of the leaf's dy goes to lane f mod SUM_LANES, and each
 * lane is a thread.  A bias is one more weight, whose input is always 1.
 */
#include "jobs.h"

struct dots_job {
    uint32_t units, weights; /* of a group, and of a unit */
    uint32_t has_bias;
    struct divisor row_tiles; /* BLOCK_X counts these first */
    place dy, x;
    place parts; /* (leaves, all weights and then all biases) */
    uint32_t bias_offset, part_floats;

    /* Pairs are (height, width).  A weight is (channel, tap row, tap column). */
    uint32_t channels, in[2], out[2], stride[2], pad[2];
    struct divisor taps[2];

    struct columns columns;
    /* For the other leaves and for the last: its samples, and the steps of a lane in a row. */
    struct divisor samples[2], row_steps[2];
};

/* As the tiles of product_jobs.h, but each of those threads is SUM_LANES threads. */
#define DOTS_2X2(X)   X(2x2, 1, 1, 2, 2, 16, 8, 4)
#define DOTS_8X1(X)   X(8x1, 1, 1, 8, 1, 16, 4, 4)
#define DOTS_8X8(X)   X(8x8, 2, 2, 4, 4, 8, 5, 3)
#define DOTS_32X32(X) X(32x32, 8, 8, 4, 4, 4, 2, 2)

/* The floats of a unit's or a weight's line in a stage.  The extra step spreads them over banks. */
#define DOTS_LINE(depth) (((depth) + 1) * SUM_LANES)

#endif
