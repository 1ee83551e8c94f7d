/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FORMULAS_LOGARITHM_H
#define NN_SRC_FORMULAS_LOGARITHM_H

/*
 * The natural logarithm in double, with bits that no version of libm can change.  x = 2^e m with m
 * near 1, and log m = 2 artanh s = 2 (s + s^3 / 3 + s^5 / 5 ...).  The largest term comes last.
 */
#include "scalar.h"

enum { LOG_TERMS = 12 };

CONSTANT double log_of_2 = 0x1.62e42fefa39efp-1;
CONSTANT double root_of_2 = 0x1.6a09e667f3bcdp+0;

/* log x = whole + 2 artanh s */
struct log_parts {
    doubles whole, s;
};

/* The series' sum starts from 0, and takes the terms from LOG_TERMS down to 1. */
INLINE doubles log_add_term(doubles sum, doubles s_squared, int term)
{
    return (sum + 1.0 / (2 * term + 1)) * s_squared;
}

INLINE doubles log_from_sum(struct log_parts parts, doubles sum)
{
    return parts.whole + (2.0 * parts.s + 2.0 * parts.s * sum);
}

INLINE doubles log_from_parts(struct log_parts parts)
{
    doubles sum = doubles_all(0.0);

    UNROLL
    for (int term = LOG_TERMS; term >= 1; term--)
        sum = log_add_term(sum, parts.s * parts.s, term);
    return log_from_sum(parts, sum);
}

/* For x from 1 to 2. */
INLINE doubles log_near_1(doubles x)
{
    const doubles_mask is_halved = x > root_of_2;
    const doubles m = doubles_select(is_halved, 0.5 * x, x);
    const doubles whole = doubles_select(is_halved, doubles_all(log_of_2), doubles_all(0.0));

    return log_from_parts((struct log_parts){whole, (m - 1.0) / (m + 1.0)});
}

#ifndef VEC_IS_WIDE

/* For a positive, finite x.  It has no branch, which would be unpredictable. */
INLINE struct log_parts log_parts_of(double x)
{
    const int mantissa_bits = 52, bias = 1023;
    const uint64_t exponent_unit = (uint64_t)1 << mantissa_bits;
    union {
        double value;
        uint64_t bits;
    } m = {.value = x};
    const int exponent = (int)(m.bits >> mantissa_bits) - bias;

    m.bits = (m.bits & (exponent_unit - 1)) | (uint64_t)bias * exponent_unit;
    const int halvings = m.value > root_of_2;

    m.bits -= (uint64_t)halvings * exponent_unit;
    return (struct log_parts){(double)(exponent + halvings) * log_of_2,
                              (m.value - 1.0) / (m.value + 1.0)};
}

/* NaN and +infinity come back, 0 and below give -infinity. */
INLINE double logarithm(double x)
{
    const double infinity = (double)vec_of_bits(0x7f800000u);

    if (!(x < infinity))
        return x;
    return x <= 0.0 ? -infinity : log_from_parts(log_parts_of(x));
}

#endif

#endif
