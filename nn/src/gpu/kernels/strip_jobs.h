/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_STRIP_JOBS_H
#define NN_SRC_GPU_STRIP_JOBS_H

/* The shape of the blocks that add up columns; see strip.h. */
#include "jobs.h"

enum {
    STRIP_WIDTH = 8, /* columns: one sector of memory */
    STRIP_THREADS = 256,
    STRIP_DEPTH = 8,                           /* terms of each thread in a chunk */
    STRIP_PARTS = STRIP_THREADS / STRIP_WIDTH, /* threads of each column */
    STRIP_CHUNK = STRIP_PARTS * STRIP_DEPTH,   /* rows */

    /* Shared memory has two arrays for gathering, and then a plane for the terms of each sum.  The
     * padding spreads simultaneous accesses over the banks. */
    STRIP_GATHER_FLOATS = STRIP_WIDTH * (STRIP_PARTS + 1),
    STRIP_PLANES_AT = 2 * STRIP_GATHER_FLOATS,
    STRIP_PLANE_FLOATS = STRIP_WIDTH * (STRIP_CHUNK + 1)
};

#endif
