/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_GATHER_JOBS_H
#define NN_SRC_GPU_GATHER_JOBS_H

/* On the device a sample is a *row*: its values, padded to whole floats, and then its label or its
 * targets.  Rows may lie beyond the range of a `place`. */
#include "jobs.h"

enum row_kind {
    ROW_NONE, /* a column without a sample, which gets zeros */
    ROW_BYTES,
    ROW_FLOATS,
    ROW_NORMALIZED /* floats that are used as they are */
};

/* Of one column. */
struct sample_source {
    uint64_t row; /* in floats */
    uint32_t kind;
    uint32_t flips; /* this and the next as in struct augmentation */
    int32_t down, right;
};

/* Normalizes, augments and transposes rows to x (inputs, columns), and their answers to labels
 * (columns) or targets (answers, columns). */
struct gather_job {
    double scale, mean, deviation;
    place sources, x, answers;
    uint32_t columns, inputs, answer_count;
    struct divisor column_tiles; /* BLOCK_X counts these first */
    struct divisor height, width;
    float blank; /* of pixels from outside the image */
    uint32_t unused;
};

enum {
    GATHER_THREADS = 256, /* one for each value of a byte */
    GATHER_COLUMNS = 32,
    GATHER_VALUES = 128,
    GATHER_SHARED = GATHER_THREADS + GATHER_COLUMNS * (GATHER_VALUES + 1)
};

#endif
