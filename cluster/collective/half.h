/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_HALF_H
#define CLUSTER_COLLECTIVE_HALF_H

/* Branch-free conversions to and from f16 and bf16.  They round to nearest even and saturate finite
 * values.  A NaN must be quiet. */

#include <stdint.h>
#include <string.h>

/* Bit patterns of floats.  Magnitudes compare like their patterns. */
enum {
    F32_MAGNITUDE = 0x7fffffff,
    F32_NAN = 0x7fc00000,
    F32_INF = 0x7f800000,
    F32_TINY = (127 - 100) << 23,
    F32_BF16_MAX = 0x7f7f0000,
    F32_INT8_MAX = 0x7f7e0000, /* 127 * 2^121 */
    F32_INT4_MAX = 0x7f600000, /* 7 * 2^125 */
    F32_F16_MAX = 0x477fe000,
    F32_F16_NORMAL = (127 - 14) << 23,
    F16_REBIAS = (127 - 15) << 23,
    F16_INF = 0x7c00,
    F16_NORMAL = 0x0400,
    BF16_NAN = F32_NAN >> 16,
    BF16_NORMAL = 0x0080,
    HALF_SIGN = 0x8000,
    HALF_MAGNITUDE = 0x7fff,
};

static inline uint32_t bits_of(float value)
{
    uint32_t bits;

    memcpy(&bits, &value, sizeof bits);
    return bits;
}

static inline float float_of(uint32_t bits)
{
    float value;

    memcpy(&value, &bits, sizeof value);
    return value;
}

/* Signed, because SSE2 and AVX2 only compare signed lanes. */
static inline int32_t magnitude(float value)
{
    return (int32_t)(bits_of(value) & F32_MAGNITUDE);
}

static inline uint32_t sign16(float value)
{
    return bits_of(value) >> 16 & HALF_SIGN;
}

static inline uint32_t saturate(float value, int32_t max)
{
    return (uint32_t)(magnitude(value) < max ? magnitude(value) : max);
}

/* Shifts right, rounding to nearest even. */
static inline uint32_t round_shift(uint32_t bits, unsigned shift)
{
    return (bits + (1U << (shift - 1)) - 1 + (bits >> shift & 1)) >> shift;
}

static inline uint32_t to_bf16(float value)
{
    uint32_t finite = sign16(value) | round_shift(saturate(value, F32_BF16_MAX), 16);

    return magnitude(value) < F32_INF ? finite : bits_of(value) >> 16;
}

static inline float from_bf16(uint32_t half)
{
    return float_of(half << 16);
}

static inline uint32_t to_f16(float value)
{
    uint32_t bits = saturate(value, F32_F16_MAX);
    /* Floats next to 0.5 are 2^-24 apart, like f16 subnormals, so the addition rounds. */
    uint32_t subnormal = bits_of(float_of(bits) + 0.5F) - bits_of(0.5F);
    uint32_t normal = round_shift(bits - F16_REBIAS, 13);
    uint32_t finite = magnitude(value) < F32_F16_NORMAL ? subnormal : normal;
    uint32_t special = bits_of(value) >> 13 & HALF_MAGNITUDE;

    return sign16(value) | (magnitude(value) < F32_INF ? finite : special);
}

static inline float from_f16(uint32_t half)
{
    int32_t size = (int32_t)(half & HALF_MAGNITUDE);
    uint32_t subnormal = bits_of((float)size * 0x1p-24F);
    uint32_t normal = ((uint32_t)size << 13) + (size < F16_INF ? F16_REBIAS : 2U * F16_REBIAS);

    return float_of((half & HALF_SIGN) << 16 | (size < F16_NORMAL ? subnormal : normal));
}

#endif
