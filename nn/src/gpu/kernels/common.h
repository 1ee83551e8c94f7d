/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_COMMON_H
#define NN_SRC_GPU_COMMON_H

/* Small functions that most kernels use. */
#include "dialect.h"

/* A loop that is unrolled, so that the arrays which it indexes stay in registers. */
/* NOLINTBEGIN(bugprone-macro-parentheses): `i` is declared */
#define EACH_INDEX(i, count)                                                                       \
    UNROLL                                                                                         \
    for (uint32_t i = 0; i < (count); i++)
/* NOLINTEND(bugprone-macro-parentheses) */

INLINE uint32_t least(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

INLINE uint32_t quotient(uint32_t x, struct divisor divisor)
{
    return (uint32_t)((uint64_t)(2 * x) * divisor.magic >> 32) >> divisor.shift;
}

INLINE uint32_t bits_of(float x)
{
    union {
        float value;
        uint32_t bits;
    } both;

    both.value = x;
    return both.bits;
}

INLINE float float_of(uint32_t bits)
{
    union {
        float value;
        uint32_t bits;
    } both;

    both.bits = bits;
    return both.value;
}

INLINE bool is_finite(float x)
{
    return (bits_of(x) & 0x7f800000u) != 0x7f800000u;
}

INLINE void unpack4(float to[4], float4 from)
{
    to[0] = from.x;
    to[1] = from.y;
    to[2] = from.z;
    to[3] = from.w;
}

INLINE float4 pack4(const float from[4])
{
    float4 to;

    to.x = from[0];
    to.y = from[1];
    to.z = from[2];
    to.w = from[3];
    return to;
}

/* These move four floats at once, which must be aligned. */
INLINE void load4(float to[4], GLOBAL const float *from)
{
    unpack4(to, *(GLOBAL const float4 *)from);
}

INLINE void store4(GLOBAL float *to, const float from[4])
{
    *(GLOBAL float4 *)to = pack4(from);
}

INLINE void load4_shared(float to[4], SHARED const float *from)
{
    unpack4(to, *(SHARED const float4 *)from);
}

INLINE void store4_shared(SHARED float *to, const float from[4])
{
    *(SHARED float4 *)to = pack4(from);
}

/* Whether a pipeline has the further barrier that a single stage needs.  In OpenCL it always does,
 * because a compiler for CPUs copies all the code behind a conditional barrier. */
INLINE bool has_second_barrier(uint32_t stages)
{
#if defined(__OPENCL_VERSION__)
    return true;
#else
    return stages == 1;
#endif
}

/* Follows the fetch of a stage in a pipeline.  On a device whose shared memory is too small for all
 * stages, a job has only one, which the block then uses as soon as it has arrived. */
INLINE void wait_for_single_stage(uint32_t stages)
{
    if (has_second_barrier(stages)) {
        COPIES_WAIT(0);
        BARRIER();
    }
}

INLINE uint32_t samples_of_leaf(struct columns columns, uint32_t leaf)
{
    return leaf + 1 == columns.leaves ? columns.last_leaf : columns.leaf;
}

INLINE bool is_sample(struct columns columns, uint32_t column)
{
    const uint32_t leaf = quotient(column, columns.pitch);

    return column - leaf * columns.pitch.by < samples_of_leaf(columns, leaf);
}

/* The tree of SUM_LANES partial sums: lane i takes lane i + 8, i + 4, i + 2 and i + 1. */
INLINE float sum_of_lanes(SHARED const float *lanes)
{
    float four[4];

    EACH_INDEX (i, 4)
        four[i] = (lanes[i] + lanes[i + 8]) + (lanes[i + 4] + lanes[i + 12]);
    return (four[0] + four[2]) + (four[1] + four[3]);
}

#endif
