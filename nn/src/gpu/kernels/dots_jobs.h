/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_DOTS_JOBS_H
#define NN_SRC_GPU_DOTS_JOBS_H

/*
 * The gradients of a convolution's weights and of any bias, for the leaf BLOCK_Y and the group
 * BLOCK_Z.  Float f of each row (x, sample) of the leaf's dy goes to lane f mod SUM_LANES, and one
 * thread adds up a lane.  A bias is one more weight, whose input is always 1.
 */
#include "jobs.h"

struct dots_job {
    uint32_t units, weights; /* of a group, and of a unit */
    uint32_t has_bias;
    uint32_t stages;          /* the tile's, or 1; see wait_for_single_stage */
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

/* As the tiles of product_jobs.h, but a thread has only 1 or 4 lanes of its rows and columns, which
 * is the last number.  So each of those threads is SUM_LANES / lanes threads. */
#define DOTS_4X4(X)   X(4x4, 1, 1, 4, 4, 16, 5, 4, 4)
#define DOTS_8X1(X)   X(8x1, 1, 1, 8, 1, 16, 4, 4, 1)
#define DOTS_8X8(X)   X(8x8, 2, 2, 4, 4, 8, 5, 3, 1)
#define DOTS_32X32(X) X(32x32, 8, 8, 4, 4, 4, 2, 2, 1)

/* The floats of a unit's or a weight's line in a stage.  The extra step spreads them over banks. */
#define DOTS_LINE(depth) (((depth) + 1) * SUM_LANES)

#endif
