/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_LAUNCH_H
#define TESTS_GPU_LAUNCH_H

/* Runs a kernel on the calling thread.  Only one launch runs at a time. */
#include "guarded.h"
#include "host_dialect.h"

enum { THREADS_MAX = 1024, SHARED_LEN_MAX = 48 << 10, JOB_LEN_MAX = 256 };

struct host_launch {
    const struct host_kernel *kernel;
    uint32_t grid[3];
    size_t shared_len;
    struct guarded memory;
    _Alignas(16) unsigned char job[JOB_LEN_MAX];
};

const struct host_kernel *launch_find_kernel(const char *name); /* NULL: there is none */

/* A card with wrong bits rounds towards zero. */
void launch_run(const struct host_launch *launch, bool has_wrong_bits);

#endif
