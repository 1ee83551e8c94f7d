/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_ELEMENTS_JOBS_H
#define NN_SRC_GPU_ELEMENTS_JOBS_H

/* The kernels that look at one value at a time.  A thread has a *quad*: four adjacent columns. */
#include "jobs.h"

enum { ELEMENT_THREADS = 256 };

/* y = activation(x + other), or without `other`, activation(x). */
struct activate_job {
    place x, other, y;
    uint32_t quads;
    struct activation activation;
};

/* Gives dy to each target that has a place, in their order. */
struct hand_on_job {
    place dy;
    uint32_t quads;
    struct gradient_target first, second;
};

struct curved_job {
    place x, y, dy;
    uint32_t quads;
    uint32_t is_gelu, is_fast;
    struct gradient_target dx;
};

enum { NORMALIZE_CHANNELS = 4 };

/* Stores (x - mean) scale + 0.  The forward pass has a target that neither adds nor gates. */
struct normalize_job {
    place x;
    uint32_t quads;
    struct divisor channel_quads;
    float mean[NORMALIZE_CHANNELS], scale[NORMALIZE_CHANNELS];
    struct gradient_target to;
};

#endif
