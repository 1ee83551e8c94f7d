/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_LOSS_JOBS_H
#define NN_SRC_GPU_LOSS_JOBS_H

#include "strip_jobs.h"

/* As in enum nn_loss_kind. */
enum { LOSS_CROSS_ENTROPY, LOSS_MSE, LOSS_BCE, LOSS_HUBER };

/* Planes of shared memory.  Cross-entropy has three sums of floats, the others one of doubles. */
enum { ENTROPY_PLANES = 3, MEAN_LOSS_PLANES = 2 };

/* As struct gpu_score. */
struct loss_score {
    double loss;
    uint32_t is_correct;
    uint32_t unused;
};

/* See struct gpu_loss_pass. */
struct loss_job {
    double value; /* Huber's bend */
    uint32_t kind, classes;
    place outputs, labels, targets, class_weights, scores;
    float spread, rest; /* of label smoothing: what each class gets, and what the label gets more */
    struct columns columns;
    struct gradient_target delta; /* its place may be none */
    uint32_t unused;
};

#endif
