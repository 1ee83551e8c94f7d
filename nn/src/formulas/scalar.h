/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FORMULAS_SCALAR_H
#define NN_SRC_FORMULAS_SCALAR_H

/*
 * The vocabulary of the formulas, with a width of one: a `vec` is a float.
 *
 * DESIGN: the formulas in this folder define the bits of a model, and each is written once.  The
 * GPU's kernels and the reference use them on single values, with these definitions.  The CPU's
 * kernels first include cpu/kernels/lanes.h, which defines the same words for whole registers.
 * So a formula uses only arithmetic, comparisons and these functions, and passes the result of a
 * comparison only to a select.
 */
#include "language.h"

#ifndef VEC_IS_WIDE

enum { VEC = 1 };

typedef float vec;
typedef int32_t vec_mask;
typedef uint32_t vec_words;

INLINE vec vec_all(float value)
{
    return value;
}

INLINE vec vec_select(vec_mask mask, vec yes, vec no)
{
    return mask ? yes : no;
}

INLINE vec vec_fma(vec a, vec b, vec c)
{
#if defined(__OPENCL_VERSION__)
    return fma(a, b, c);
#else
    return __builtin_fmaf(a, b, c);
#endif
}

INLINE vec vec_sqrt(vec value)
{
#if defined(__OPENCL_VERSION__)
    return sqrt(value);
#else
    return __builtin_sqrtf(value);
#endif
}

/* b if either is a NaN.  For a maximum with 0, use vec_rectify. */
INLINE vec vec_max(vec a, vec b)
{
    return a > b ? a : b;
}

INLINE vec vec_min(vec a, vec b)
{
    return a < b ? a : b;
}

/* 0 for a negative value; -0 and NaN stay.  clang would turn a comparison with 0 into PTX's
 * max.NaN, which loses -0.  Subnormal values count as 0, so this comparison is equivalent. */
INLINE vec vec_rectify(vec value)
{
    return value <= -0x1p-126f ? 0.0f : value;
}

union float_bits {
    float value;
    uint32_t bits;
};

INLINE vec_words vec_bits(vec value)
{
    const union float_bits both = {.value = value};

    return both.bits;
}

INLINE vec vec_of_bits(vec_words bits)
{
    const union float_bits both = {.bits = bits};

    return both.value;
}

struct wide_product {
    vec_words high, low;
};

INLINE struct wide_product vec_multiply_wide(vec_words a, uint32_t b)
{
    const uint64_t product = (uint64_t)a * b;

    return (struct wide_product){(uint32_t)(product >> 32), (uint32_t)product};
}

typedef double doubles;
typedef int32_t doubles_mask;

INLINE doubles doubles_all(double value)
{
    return value;
}

INLINE doubles doubles_select(doubles_mask mask, doubles yes, doubles no)
{
    return mask ? yes : no;
}

#endif

#endif
