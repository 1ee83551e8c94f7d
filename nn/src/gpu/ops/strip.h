/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_STRIP_H
#define NN_SRC_GPU_STRIP_H

#include "../../base/sizes.h"
#include "../kernels/strip_jobs.h"
#include "../recorder.h"

/* For a kernel of kernels/strip.h that publishes the terms of so many sums at once. */
static inline struct grid gpu_strip_grid(struct columns columns, uint32_t sums)
{
    return (struct grid){{div_ceil(columns.count, STRIP_WIDTH)},
                         STRIP_THREADS,
                         STRIP_PLANES_AT + sums * STRIP_PLANE_FLOATS};
}

#endif
