/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_DROPOUT_JOBS_H
#define NN_SRC_GPU_DROPOUT_JOBS_H

#include "elements_jobs.h"

enum { DROPOUT_VALUES = 8 }; /* of one column for each thread, which finds their key once */

/* Stores x times the mask.  The forward pass has a target that neither adds nor gates. */
struct dropout_job {
    uint64_t seed, purpose;
    place x, header, ids;
    uint32_t values;
    struct divisor columns;
    uint32_t layer, limit;
    float scale;
    struct gradient_target to;
    uint32_t unused;
};

#endif
