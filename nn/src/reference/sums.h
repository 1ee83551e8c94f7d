/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_REFERENCE_SUMS_H
#define NN_SRC_REFERENCE_SUMS_H

/* The two ways in which floats are added up: a chain, and 16 lanes. */
#include "../formulas/scalar.h"
#include "../model/orders.h"

#include <math.h>

/* To nearest, ties to even.  A subnormal number becomes a zero, and a NaN stays one. */
static inline float round_to_bfloat16(float value)
{
    const uint32_t bits = vec_bits(value);

    if (isnan(value))
        return value;
    if ((bits & 0x7f800000u) == 0)
        return vec_of_bits(bits & 0x80000000u);
    return vec_of_bits((bits + 0x7fffu + (bits >> 16 & 1u)) & 0xffff0000u);
}

struct chain {
    float sum;
    bool rounds; /* its operands to bfloat16 */
};

static inline void chain_add(struct chain *chain, float a, float b)
{
    if (chain->rounds)
        chain->sum = fmaf(round_to_bfloat16(a), round_to_bfloat16(b), chain->sum);
    else
        chain->sum = fmaf(a, b, chain->sum);
}

/* They start as +0.  `place` counts a term within its row. */
struct lanes {
    float sums[PARTIAL_SUMS];
};

static inline void lanes_add(struct lanes *lanes, size_t place, float term)
{
    lanes->sums[place % PARTIAL_SUMS] += term;
}

static inline void lanes_add_product(struct lanes *lanes, size_t place, float a, float b)
{
    lanes->sums[place % PARTIAL_SUMS] = fmaf(a, b, lanes->sums[place % PARTIAL_SUMS]);
}

static inline float lanes_total(struct lanes lanes)
{
    for (size_t half = PARTIAL_SUMS / 2; half > 0; half /= 2) {
        for (size_t i = 0; i < half; i++)
            lanes.sums[i] += lanes.sums[i + half];
    }
    return lanes.sums[0];
}

/* The sum in lanes of a matrix (rows, cols). */
static inline float sum_in_lanes(const float *matrix, size_t rows, size_t cols)
{
    struct lanes lanes = {{0}};

    for (size_t row = 0; row < rows; row++) {
        for (size_t col = 0; col < cols; col++)
            lanes_add(&lanes, col, matrix[row * cols + col]);
    }
    return lanes_total(lanes);
}

#endif
