/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FORMULAS_APPROX_H
#define NN_SRC_FORMULAS_APPROX_H

/*
 * exp, sigmoid and tanh, in place.  Within 2 units in the last place (tests/nn/test_kernels.c);
 * results below the smallest normal number are 0, so the floating-point mode does not matter.
 *
 * Each is a long chain of operations that wait for each other, so WAYS vectors go through it side
 * by side.  A single value is an array of one.
 */
#include "scalar.h"

enum { WAYS = VEC == 1 ? 1 : (VEC == 16 ? 8 : 4) };

#define EACH_WAY                                                                                   \
    UNROLL                                                                                         \
    for (size_t k = 0; k < WAYS; k++)

/* Adding 1.5 * 2^23 rounds to a whole number and leaves it in the low bits. */
CONSTANT float round_magic = 12582912.0f;

/* value 2^n, for a whole number n from -126 to 128. */
INLINE vec times_power_of_2(vec value, vec n)
{
#if defined(VEC_IS_WIDE) && defined(__AVX512F__)
    return _mm512_scalef_ps(value, n);
#else
    /* In two factors: n = 128 does not fit in one. */
    const vec_words whole = vec_bits(n + round_magic) - vec_bits(vec_all(round_magic));
    const vec_words part = (vec_words)((vec_mask)whole >> 1);

    return value * vec_of_bits((part + 127) << 23) * vec_of_bits((whole - part + 127) << 23);
#endif
}

INLINE vec vec_magnitude(vec x)
{
    return vec_of_bits(vec_bits(x) & 0x7fffffffu);
}

INLINE vec with_sign_of(vec magnitude, vec x)
{
    return vec_of_bits(vec_bits(magnitude) | (vec_bits(x) & 0x80000000u));
}

/*
 * e^x = 2^n e^r with n = round(x / ln 2), |r| <= ln 2 / 2, for x from -87.4 to 89.  ln 2 is
 * subtracted in two parts, the first short enough for n times it to be exact.  The polynomial was
 * fitted to (e^r - 1 - r) / r^2 on that interval.  Factors begin with the highest power.
 */
CONSTANT float exp_factors[] = {0.00019908877f, 0.0013934534f, 0.008333284f,
                                0.041666456f,   0.16666667f,   0.5f};
CONSTANT float log2_e = 1.44269504088896341f, ln2_high = 0x1.62e4p-1f, ln2_low = 0x1.7f7d1cp-20f;
CONSTANT float exp_normal_min = -87.3365f; /* lower powers are subnormal */

enum { EXP_FACTORS = sizeof exp_factors / sizeof *exp_factors };

INLINE void exp_in_range(vec x[WAYS])
{
    vec n[WAYS], r[WAYS], p[WAYS];

    EACH_WAY n[k] = (x[k] * log2_e + round_magic) - round_magic;
    EACH_WAY r[k] = (x[k] - n[k] * ln2_high) - n[k] * ln2_low;
    EACH_WAY p[k] = vec_all(exp_factors[0]);
    UNROLL
    for (size_t i = 1; i < EXP_FACTORS; i++)
        EACH_WAY p[k] = p[k] * r[k] + exp_factors[i];
    EACH_WAY x[k] = times_power_of_2((p[k] * (r[k] * r[k]) + r[k]) + 1.0f, n[k]);
}

INLINE void approx_exp(vec x[WAYS])
{
    vec power[WAYS];

    EACH_WAY power[k] = vec_min(vec_all(89.0f), vec_max(vec_all(-88.0f), x[k]));
    exp_in_range(power);
    EACH_WAY x[k] = vec_select(x[k] < exp_normal_min, vec_all(0.0f), power[k]);
}

INLINE void approx_sigmoid(vec x[WAYS])
{
    /* Below this range the power is lost in the sum with 1. */
    EACH_WAY x[k] = vec_min(vec_all(89.0f), vec_max(vec_all(-80.0f), -x[k]));
    exp_in_range(x);
    EACH_WAY x[k] = 1.0f / (1.0f + x[k]);
}

CONSTANT float tanh_factors[] = {-0.0057170135f, 0.020650556f, -0.05374349f, 0.13331491f,
                                 -0.33333284f};

enum { TANH_FACTORS = sizeof tanh_factors / sizeof *tanh_factors };

/* Odd: an odd polynomial near zero, where 1 - 2 / (e^2x + 1) would cancel. */
INLINE void approx_tanh(vec x[WAYS])
{
    vec magnitude[WAYS], squared[WAYS], small[WAYS], large[WAYS];

    EACH_WAY magnitude[k] = vec_magnitude(x[k]);
    EACH_WAY large[k] = vec_min(vec_all(20.0f), magnitude[k] + magnitude[k]); /* then it is 1 */
    exp_in_range(large);
    EACH_WAY large[k] = 1.0f - 2.0f / (large[k] + 1.0f);
    EACH_WAY large[k] = with_sign_of(large[k], x[k]);
    EACH_WAY squared[k] = x[k] * x[k];
    EACH_WAY small[k] = vec_all(tanh_factors[0]);
    UNROLL
    for (size_t i = 1; i < TANH_FACTORS; i++)
        EACH_WAY small[k] = small[k] * squared[k] + tanh_factors[i];
    EACH_WAY small[k] = small[k] * squared[k] * x[k] + x[k];
    EACH_WAY x[k] = vec_select(magnitude[k] < 0.625f, small[k], large[k]);
}

/* ---------- fast math: fused multiply-adds halve the operations, but give other bits ---------- */

/* e^x = 2^n (1 + r + p r^2), as in exp_in_range. */
struct power {
    vec n, r, p;
};

/* ln 2 is one float here.  Its error counts n times, which is still less than the rounding of x. */
INLINE struct power fused_power(vec x)
{
    const vec n = vec_fma(x, vec_all(log2_e), vec_all(round_magic)) - round_magic;
    const vec r = vec_fma(n, vec_all(-(ln2_high + ln2_low)), x);
    vec p = vec_all(exp_factors[0]);

    UNROLL
    for (size_t i = 1; i < EXP_FACTORS; i++)
        p = vec_fma(p, r, vec_all(exp_factors[i]));
    return (struct power){n, r, p};
}

INLINE vec fused_exp_in_range(vec x)
{
    const struct power e = fused_power(x);
    const vec one = vec_all(1.0f);

    return times_power_of_2(vec_fma(vec_fma(e.p, e.r, one), e.r, one), e.n);
}

/* For x up to 0. */
INLINE vec fused_exp(vec x)
{
    return vec_select(x < exp_normal_min, vec_all(0.0f), fused_exp_in_range(x));
}

/* factor sigmoid(x) */
INLINE vec fused_sigmoid(vec factor, vec x)
{
    return factor /
           (1.0f + fused_exp_in_range(vec_min(vec_all(89.0f), vec_max(vec_all(-80.0f), -x))));
}

/* d / (d + 2) with d = e^2|x| - 1, which does not cancel near zero if it is summed in this order.
 * Within 3 units in the last place. */
INLINE vec fused_tanh(vec x)
{
    const vec magnitude = vec_magnitude(x);
    const struct power e = fused_power(vec_min(vec_all(20.0f), magnitude + magnitude));
    const vec scale = times_power_of_2(vec_all(1.0f), e.n);
    const vec d = vec_fma(scale, vec_fma(e.p, e.r * e.r, e.r), scale - 1.0f);

    return with_sign_of(d / (d + 2.0f), x);
}

#endif
