/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_ROUNDING_H
#define NN_SRC_ROUNDING_H

/*
 * Products whose operands are rounded to bfloat16, and whose sums are float32.
 *
 * DESIGN: the product of two bfloat16 numbers is exact in float32.  The instruction vdpbf16ps adds
 * two such products to a sum, one after the other, so it equals two fused multiply-adds with
 * subnormal numbers flushed.  A *word* is as large as a float.  With the instruction it holds two
 * neighbouring terms of a sum, and without it one.  Either way `struct rows` multiplies words, and
 * gives the same bits.
 *
 * Rounding is to nearest even.  A subnormal number becomes zero, and a NaN stays one.  An odd
 * number of terms is followed by a zero in every build.
 */
#include "tiles.h"

/* Row i of the floats begins at from + at[i], or without `at` at from + i from_row. */
struct unrounded {
    const float *from;
    const size_t *at;
    size_t from_row;
    size_t rows, cols;
};

struct rounding {
    size_t pair_words; /* for two terms */

    /* The columns are the terms, and `to` is (rows, words). */
    void (*along)(const struct unrounded *job, float *to, size_t to_row);

    /* The rows are the terms, and `to` is (words, cols). */
    void (*across)(const struct unrounded *job, float *to, size_t to_row);

    void (*rows)(const struct rows *job); /* its terms are words */
};

static inline size_t rounding_words(const struct rounding *rounding, size_t terms)
{
    return div_ceil(terms, 2) * rounding->pair_words;
}

extern const struct rounding rounding_base;
#if defined(__x86_64__)
extern const struct rounding rounding_avx2, rounding_avx512;
extern const struct rounding rounding_bf16; /* uses the instruction */
void rows_bf16(const struct rows *job);
#endif

/* Do both give the same bits, on ordinary operands and at the edges of the range? */
bool rounding_agrees(const struct rounding *one, const struct rounding *other);

/* The fastest that this processor runs.  Its instruction is used only if it agrees with the
 * emulation. */
const struct rounding *rounding_best(void);

#endif
