/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_LAYER_NORM_JOBS_H
#define NN_SRC_GPU_LAYER_NORM_JOBS_H

#include "strip_jobs.h"

/* The gradients of one value's parameters in one leaf take a thread for every four lanes. */
enum {
    LAYER_SUMS_THREADS = 256,
    LAYER_SUMS_TEAM = SUM_LANES / 4,
    LAYER_SUMS_TEAMS = LAYER_SUMS_THREADS / LAYER_SUMS_TEAM,
    LAYER_SUMS_FLOATS = 2 * LAYER_SUMS_TEAMS * SUM_LANES /* of shared memory */
};

struct layer_norm_job {
    place x, y, dy;
    place weight, bias; /* (values); the bias may be none */
    place kept;         /* (2, columns): means, then inverse deviations.  Forward: or none */
    place parts;        /* (leaves, parameters): the gradients of the weight, then of any bias */
    uint32_t values, parameters;
    uint32_t has_partial_sums;
    struct columns columns;
    struct divisor leaves;
    struct activation activation;
    struct gradient_target dx;
};

#endif
