/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_BATCH_NORM_JOBS_H
#define NN_SRC_GPU_BATCH_NORM_JOBS_H

/* A *row* of a batch norm is one channel in one leaf: (y, x, sample).  See batch_norm_rows.h. */
#include "elements_jobs.h"

enum {
    NORM_THREADS = 256,
    NORM_SHORT_TEAM = 32, /* threads of a short row; a long one has the whole block */
    NORM_DEPTH = 2,       /* quads of each thread in a chunk */

    /* Shared memory has two chunks of terms, and then for each team its lanes and four results. */
    NORM_CHUNK_FLOATS = NORM_THREADS * NORM_DEPTH * 4,
    NORM_TEAM_FLOATS = 2 * SUM_LANES + 4,
    NORM_SHARED_FLOATS = 2 * NORM_CHUNK_FLOATS + NORM_THREADS / NORM_SHORT_TEAM * NORM_TEAM_FLOATS
};

/* The floats that describe a row, or with running statistics a channel. */
enum { NORM_MEAN, NORM_SCALE, NORM_SHIFT, NORM_VARIANCE, NORM_STATISTICS };

struct batch_norm_job {
    place x, other, y, dy; /* `other` is added to the output, unless it is none */
    place tensors;    /* (3 or 4, channels): weight, any bias, running mean, running variance */
    place statistics; /* (rows or channels, NORM_STATISTICS) */
    place parts;      /* (leaves, gradients of the tensors) */
    uint32_t channels, pixels, has_bias;
    struct columns columns;
    struct divisor leaves;
    struct divisor leaf_quads, channel_quads; /* of one pixel in one leaf, and of a whole channel */
    struct activation before_add, activation;
    struct gradient_target dx, d_other; /* their places may be none */
};

#endif
