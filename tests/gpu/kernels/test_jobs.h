/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_TEST_JOBS_H
#define TESTS_GPU_TEST_JOBS_H

/* The argument of all kernels in test_kernels.c. */
#include "../../../nn/src/gpu/kernels/jobs.h"

enum { TEST_THREADS = 64, TEST_RESULTS = 8 };

/* The bug that a kernel is told to have. */
enum test_bug {
    BUG_NONE,
    BUG_NO_BARRIER,
    BUG_NO_SECOND_BARRIER,
    BUG_NO_WAIT,
    BUG_SHORT_WAIT,
    BUG_MISALIGNED_LOAD,
    BUG_EARLY_RETURN
};

struct test_job {
    place from, to;
    uint32_t bug;
    double addend;
};

#endif
