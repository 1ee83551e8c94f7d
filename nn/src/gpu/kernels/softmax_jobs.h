/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_SOFTMAX_JOBS_H
#define NN_SRC_GPU_SOFTMAX_JOBS_H

#include "strip_jobs.h"

struct softmax_job {
    place x, y, dy;
    uint32_t values, columns;
    uint32_t has_partial_sums; /* then it also has the exp of fast math, and a product for the
                                  quotient */
    struct gradient_target dx;
};

#endif
