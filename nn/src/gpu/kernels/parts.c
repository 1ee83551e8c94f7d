/* SPDX-License-Identifier: MIT */
/*
 * The top of the tree of leaves.  A tree splits after the largest power of two, so it is added like
 * a binary counter: each finished subtree takes up its left neighbours of the same size.
 */
#include "common.h"
#include "parts_jobs.h"

enum { AT_ONCE = 8, LEVELS = 10 }; /* for PARTS_MAX */

/* The tree over the first `count` values. */
INLINE float add_some(float values[AT_ONCE], uint32_t count)
{
    EACH_INDEX (level, 3) {
        EACH_INDEX (k, AT_ONCE) {
            const uint32_t right = k + (1u << level);

            if (k % (2u << level) == 0 && right < count)
                values[k] += values[right % AT_ONCE];
        }
    }
    return values[0];
}

KERNEL(add_parts, parts_job, PARTS_THREADS, 4)
{
    const uint32_t i = BLOCK_X * PARTS_THREADS + THREAD;
    float stack[LEVELS], sum = 0.0f;
    uint32_t top = 0;

    if (i >= job.count)
        return;
    for (uint32_t first = 0; first < job.part_count; first += AT_ONCE) {
        float values[AT_ONCE];

        EACH_INDEX (k, AT_ONCE)
            values[k] = memory[job.parts + least(first + k, job.part_count - 1) * job.stride + i];
        sum = add_some(values, job.part_count - first);
        if (first + AT_ONCE >= job.part_count)
            break;
        for (uint32_t carry = first / AT_ONCE; carry % 2 == 1; carry /= 2)
            sum += stack[--top];
        stack[top++] = sum;
    }
    while (top > 0)
        sum += stack[--top];
    memory[job.sum + i] = sum;
}
