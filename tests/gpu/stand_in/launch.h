/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_LAUNCH_H
#define TESTS_GPU_LAUNCH_H

/* Runs a kernel on the calling thread.  Only one launch runs at a time. */
#include "guarded.h"
#include "host_dialect.h"

enum { THREADS_MAX = 1024, SHARED_LEN_MAX = 48 << 10, JOB_LEN_MAX = 256 };

/* The values of STAND_IN_WRONG_BITS. */
enum arithmetic { IS_SOUND, ROUNDS_TOWARDS_ZERO, KEEPS_SUBNORMALS, FLUSHES_SUBNORMALS };

struct host_launch {
    struct host_kernel *kernel;
    struct ptx_program *program; /* runs in place of the C source, unless it is NULL */
    uint32_t grid[3];
    size_t shared_len;
    struct guarded memory;
    const void *inputs[2];
    struct guarded input_memories[2]; /* that they point into */
    _Alignas(16) unsigned char job[JOB_LEN_MAX];
};

struct host_kernel *launch_find_kernel(const char *name); /* NULL: there is none */

void launch_run(const struct host_launch *launch, enum arithmetic arithmetic);

#endif
