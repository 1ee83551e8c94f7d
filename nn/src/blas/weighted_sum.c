/* SPDX-License-Identifier: MIT */
/* The totals of a chunk stay in registers while all terms go by, so each term is read only once. */
#include "../base/cpu.h"
#include "../base/thread.h"
#include "nn/blas.h"

#include <assert.h>
#include <math.h>
#include <stdint.h>

#define INLINE static inline __attribute__((always_inline))

enum { CHUNK = 32, LINE_LEN = 64, AHEAD_LEN = 1024 };

/* With constant arguments, its loops are vectorized. */
INLINE void sum_chunk(const struct nn_weighted_sum *sum, bool f64, size_t first, size_t count)
{
    const size_t item = f64 ? sizeof(double) : sizeof(float);
    double totals[CHUNK];

    assert(sum->count > 0); /* otherwise gcc keeps the totals in memory */
    for (size_t i = 0; i < count; i++)
        totals[i] = -0.0; /* adding it changes nothing, not even the sign of a zero */
    for (size_t t = 0; t < sum->count; t++) {
        const double weight = sum->weights[t], *doubles = sum->terms[t];
        const float *floats = sum->terms[t];
        const uintptr_t ahead = (uintptr_t)sum->terms[t] + first * item + AHEAD_LEN;

        for (size_t at = 0; at < count * item; at += LINE_LEN)
            __builtin_prefetch((const void *)(ahead + at)); /* NOLINT(performance-no-int-to-ptr) */
        for (size_t i = 0; i < count; i++)
            totals[i] += weight * (f64 ? doubles[first + i] : (double)floats[first + i]);
    }
    for (size_t i = 0; i < count; i++) {
        if (f64)
            ((double *)sum->c)[first + i] = totals[i];
        else
            ((float *)sum->c)[first + i] = (float)totals[i];
    }
}

static bool is_sign(double weight)
{
    return fabs(weight) >= 1 && fabs(weight) <= 1;
}

/* A double has over twice the digits of a float, so rounding the sum of two floats to double first
 * changes nothing (Figueroa, "When is double rounding innocuous?", 1995). */
INLINE void add_two_floats(struct nn_weighted_sum sum)
{
    const float *a = sum.terms[0], *b = sum.terms[1];
    const float a_sign = (float)sum.weights[0], b_sign = (float)sum.weights[1];
    float *c = sum.c;

    for (size_t i = 0; i < sum.elements; i++)
        c[i] = a_sign * a[i] + b_sign * b[i];
}

INLINE void sum_chunks(struct nn_weighted_sum sum)
{
    const size_t whole = sum.elements - sum.elements % CHUNK;

    if (!sum.f64 && sum.count == 2 && is_sign(sum.weights[0]) && is_sign(sum.weights[1])) {
        add_two_floats(sum);
        return;
    }
    for (size_t first = 0; first < whole && sum.f64; first += CHUNK)
        sum_chunk(&sum, true, first, CHUNK);
    for (size_t first = 0; first < whole && !sum.f64; first += CHUNK)
        sum_chunk(&sum, false, first, CHUNK);
    sum_chunk(&sum, sum.f64, whole, sum.elements - whole);
}

/* Nothing is fused, so all give the same bits. */
#if defined(__x86_64__)
__attribute__((target("avx512f"))) static void sum_avx512(const struct nn_weighted_sum *sum)
{
    sum_chunks(*sum);
}

__attribute__((target("avx2"))) static void sum_avx2(const struct nn_weighted_sum *sum)
{
    sum_chunks(*sum);
}
#endif

static void sum_base(const struct nn_weighted_sum *sum)
{
    sum_chunks(*sum);
}

void nn_weighted_sum(const struct nn_weighted_sum *sum)
{
    const bool flushed = thread_flush_denormals(false);
    void (*add)(const struct nn_weighted_sum *sum) = sum_base;

#if defined(__x86_64__)
    if (cpu_class_here() != CPU_OLD)
        add = cpu_class_here() == CPU_AVX512 ? sum_avx512 : sum_avx2;
#endif
    add(sum);
    thread_flush_denormals(flushed);
}
