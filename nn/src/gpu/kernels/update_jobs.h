/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_UPDATE_JOBS_H
#define NN_SRC_GPU_UPDATE_JOBS_H

/* The optimizer's step, over whole vectors, which are aligned and padded to whole quads. */
#include "../../formulas/step.h"
#include "jobs.h"

/* What the host computes for each step. */
struct step_record {
    struct step_header header;
    struct step trained, moving; /* the device rewrites trained.scale if it clips */
    double clip;                 /* the largest norm */
    uint32_t samples;
    uint32_t unused;
};

struct update_job {
    double squares_error; /* as squares_relative_error gives it */
    uint32_t count, kind;
    place weights, first, second, gradient;
    place record;
    place failed; /* becomes 1 if a new weight is not finite */

    /* Where each stretch ends, as uint32_t.  They are trained and moving in turn. */
    place stretches;
    uint32_t stretch_count;

    place squares; /* a double for each block of sum_squares */
    uint32_t square_blocks;
};

enum {
    UPDATE_THREADS = 256,
    UPDATE_FLOATS = 4 * UPDATE_THREADS, /* of a block */
    SQUARE_BLOCKS_MAX = 1024,
    SERIAL_SUMS = 32 /* CLIP_SUMS */
};

#endif
