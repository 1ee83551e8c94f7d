/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_PRODUCT_JOBS_H
#define NN_SRC_GPU_PRODUCT_JOBS_H

/*
 * The ordered matrix product y[i][j] = start[i] + a[i][0] x[0][j] + a[i][1] x[1][j] ..., by fused
 * multiply-adds in this order.  One thread owns each sum from its first term to its last, so the
 * shape of a tile cannot change a bit.
 */
#include "jobs.h"

/* How the operands lie in memory.  Only `a` of the first three need not be aligned. */
enum product_kind {
    PRODUCT_PLAIN,      /* a is (rows, terms), and x is (terms, cols) */
    PRODUCT_TRANSPOSED, /* a is (terms, rows) */
    PRODUCT_WINDOW,     /* as the first, but x is what a window sees of an image */
    /* a is (rows, terms), and x is (cols, terms).  The terms are the samples of some leaves.  Each
     * leaf is a sum of its own, and those are added as the tree. */
    PRODUCT_LEAVES
};

/*
 * How a window of taps slides over an image (channels, height, width, samples).  A column of the
 * product is (output row, output column, sample).  A term is (channel, tap row, tap column), or
 * with rows_first (tap row, channel, tap column).  Pairs are (height, width).
 */
struct window {
    uint32_t size[2], stride[2];
    int32_t pad[2];
    struct divisor samples, out_width;
    struct divisor taps_across, middle; /* the sizes of a term's last two digits */
    uint32_t rows_first;
    uint32_t y_step[2]; /* floats from one output row and column to the next */
};

struct product_job {
    uint32_t rows, cols, terms;
    uint32_t stages;          /* the tile's, or 1; see wait_for_single_stage */
    struct divisor row_tiles; /* BLOCK_X counts these first */
    place a, x, start;
    uint32_t a_stride, x_stride, y_stride;
    uint32_t a_batch, x_batch, y_batch; /* from one of several products to the next */
    struct gradient_target y;
    struct activation activation;
    struct window window;

    /* PRODUCT_LEAVES: BLOCK_Z is (product, part), and a part is a subtree with a y of its own. */
    struct columns columns;
    struct divisor parts;
    uint32_t part_leaves; /* a power of two */
};

enum { PRODUCT_PART_LEAVES_MAX = 128 };

/*
 * The tiles.  Each has its name, the rows and columns of a thread, the threads down and across, the
 * terms of a stage of its pipeline, the stages, and the blocks that share a multiprocessor.
 */
#define PRODUCT_8X32(X)   X(8x32, 1, 4, 8, 8, 32, 6, 4)
#define PRODUCT_8X128(X)  X(8x128, 2, 4, 4, 32, 16, 4, 4)
#define PRODUCT_32X32(X)  X(32x32, 2, 4, 16, 8, 32, 5, 4)
#define PRODUCT_64X64(X)  X(64x64, 4, 8, 16, 8, 16, 4, 3)
#define PRODUCT_64X128(X) X(64x128, 8, 8, 8, 16, 16, 3, 3)

/* An operand that lies along the terms has rows this much longer in shared memory, which spreads
 * them over the banks. */
enum { PRODUCT_SKEW = 4 };

/* Of a dense layer, for the leaves that are one sample: SUM_LANES threads add up each output. */
struct single_job {
    uint32_t units, inputs;
    place weights, bias, x, y;
    uint32_t stride;              /* of x and y */
    uint32_t first_column, pitch; /* of the leaf BLOCK_Y */
    struct activation activation;
};

enum { SINGLE_THREADS = 128 };

#endif
