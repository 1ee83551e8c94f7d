/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_POOL_JOBS_H
#define NN_SRC_GPU_POOL_JOBS_H

#include "elements_jobs.h"

struct pool_axis {
    struct divisor in, out, stride;
    uint32_t taps, pad;
};

/* A thread has a quad of one output, or backward of one input. */
struct pool_job {
    place x, y, dy;
    place chosen; /* like y: the pixel of each maximum in its channel, as a float.  Forward: or none
                   */
    uint32_t quads; /* of all threads */
    struct divisor pixel_quads;
    struct pool_axis rows, cols;
    float share; /* of each tap in a mean */
    struct activation activation;
    struct gradient_target dx;
};

#endif
