/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_PARTS_JOBS_H
#define NN_SRC_GPU_PARTS_JOBS_H

#include "jobs.h"

enum { PARTS_THREADS = 128, PARTS_MAX = 4096 };

/* Adds vectors of `count` floats, `stride` apart, as the tree of leaves.  `sum` may be the first.
 */
struct parts_job {
    place parts, sum;
    uint32_t count, stride, part_count;
};

#endif
