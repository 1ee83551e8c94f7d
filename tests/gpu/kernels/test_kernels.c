/* SPDX-License-Identifier: MIT */
/* Kernels that use each word of the dialect. */
#include "../../../nn/src/gpu/kernels/common.h"
#include "test_jobs.h"

/* Adds a number to one float for each thread of a grid of (3, 2, z) or (x, 1, 1) blocks. */
KERNEL(test_add, test_job, TEST_THREADS, 1)
{
    const uint32_t block = BLOCK_X + 3 * (BLOCK_Y + 2 * BLOCK_Z);
    const uint32_t idx = block * TEST_THREADS + THREAD;

    memory[job.to + idx] = memory[job.from + idx] + (float)job.addend;
}

/* Reverses the floats of each block through shared memory, and then rotates them by one. */
KERNEL(test_exchange, test_job, TEST_THREADS, 1)
{
    const uint32_t idx = BLOCK_X * TEST_THREADS + THREAD;

    if (job.bug == BUG_EARLY_RETURN && THREAD == 5)
        return;
    shared[THREAD] = memory[job.from + idx];
    if (job.bug != BUG_NO_BARRIER)
        BARRIER();
    const float reversed = shared[TEST_THREADS - 1 - THREAD];
    if (job.bug != BUG_NO_SECOND_BARRIER)
        BARRIER();
    shared[THREAD] = reversed;
    BARRIER();
    memory[job.to + idx] = shared[(THREAD + 1) % TEST_THREADS];
}

/* Each thread takes the four floats of its mirror image, of which the odd ones give zeros. */
KERNEL(test_copy, test_job, TEST_THREADS, 1)
{
    const uint32_t first = 4 * (BLOCK_X * TEST_THREADS + THREAD);
    float four[4];

    copy_floats_async(shared + 4 * THREAD, memory + job.from + first, 4, THREAD % 2 == 0);
    COPIES_COMMIT();
    if (job.bug == BUG_SHORT_WAIT)
        COPIES_WAIT(1);
    else if (job.bug != BUG_NO_WAIT)
        COPIES_WAIT(0);
    BARRIER();
    const uint32_t mirror = TEST_THREADS - 1 - THREAD;
    load4_shared(four, shared + (job.bug == BUG_MISALIGNED_LOAD ? mirror : 4 * mirror));
    store4(memory + job.to + first, four);
}

CONSTANT float test_table[4] = {0.5f, 1.5f, 2.5f, 3.5f};

/* Results that differ if a compiler fuses, approximates, or keeps subnormal numbers. */
KERNEL(test_arithmetic, test_job, TEST_THREADS, 1)
{
    const uint32_t idx = BLOCK_X * TEST_THREADS + THREAD;
    const float a = memory[job.from + 2 * idx], b = memory[job.from + 2 * idx + 1];
    GLOBAL float *results = memory + job.to + TEST_RESULTS * idx;

    results[0] = a * b - a;
    results[1] = FMA(a, b, -a);
    results[2] = a / b;
    results[3] = SQRT(a);
    results[4] = (float)(job.addend / SQRT64((double)a));
    results[5] = (float)((double)a * job.addend - (double)(float)((double)a * job.addend));
    results[6] = a * 0x1p-100f * 0x1p-40f;
    results[7] = test_table[THREAD % 4];
}
