/* SPDX-License-Identifier: MIT */
/*
 * Floating-point arithmetic and conversions.  Only the forms that name their rounding are here, as
 * a card may fuse or approximate the others.
 */
#include "warp.h"

#include <math.h>
#include <string.h>

#define SIGN_32     0x80000000u
#define EXPONENT_32 0x7f800000u
#define NAN_32      0x7fffffffu /* a card's only one */

/* ---------- operands and results ---------- */

static uint32_t flushed(const struct instruction *in, uint32_t bits)
{
    const uint32_t kept_of_subnormal = in->flushes ? SIGN_32 : UINT32_MAX;

    return bits & EXPONENT_32 ? bits : bits & kept_of_subnormal;
}

static float f32(const struct instruction *in, uint64_t bits)
{
    const uint32_t word = flushed(in, (uint32_t)bits);
    float value;

    memcpy(&value, &word, sizeof value);
    return value;
}

static uint64_t bits_32(const struct instruction *in, float value)
{
    uint32_t word;

    memcpy(&word, &value, sizeof word);
    return (word & ~SIGN_32) > EXPONENT_32 ? NAN_32 : flushed(in, word);
}

static double f64(uint64_t bits)
{
    double value;

    memcpy(&value, &bits, sizeof value);
    return value;
}

static uint64_t bits_64(double value)
{
    uint64_t bits;

    memcpy(&bits, &value, sizeof bits);
    return bits;
}

/* For the instructions that a double serves in both widths, as they round at most once. */
static double widened(const struct instruction *in, struct type type, uint64_t bits)
{
    return type.bits == 32 ? (double)f32(in, bits) : f64(bits);
}

static uint64_t narrowed(const struct instruction *in, double value)
{
    return in->type.bits == 32 ? bits_32(in, (float)value) : bits_64(value);
}

/* ---------- arithmetic ---------- */

LANEWISE(add_32, bits_32(in, f32(in, a) + f32(in, b)))
LANEWISE(subtract_32, bits_32(in, f32(in, a) - f32(in, b)))
LANEWISE(multiply_32, bits_32(in, f32(in, a) * f32(in, b)))
LANEWISE(fuse_32, bits_32(in, fmaf(f32(in, a), f32(in, b), f32(in, c))))
LANEWISE(divide_32, bits_32(in, f32(in, a) / f32(in, b)))
LANEWISE(reciprocal_32, bits_32(in, 1 / f32(in, a)))
LANEWISE(root_32, bits_32(in, sqrtf(f32(in, a))))

LANEWISE(add_64, bits_64(f64(a) + f64(b)))
LANEWISE(subtract_64, bits_64(f64(a) - f64(b)))
LANEWISE(multiply_64, bits_64(f64(a) * f64(b)))
LANEWISE(fuse_64, bits_64(fma(f64(a), f64(b), f64(c))))
LANEWISE(divide_64, bits_64(f64(a) / f64(b)))
LANEWISE(reciprocal_64, bits_64(1 / f64(a)))
LANEWISE(root_64, bits_64(sqrt(f64(a))))

LANEWISE(negate, narrowed(in, -widened(in, in->type, a)))
LANEWISE(absolute, narrowed(in, fabs(widened(in, in->type, a))))

/* The sign is that of the first source. */
LANEWISE(copy_sign, b ^ ((a ^ b) & (uint64_t)1 << (in->type.bits - 1)))

/* ---------- comparisons ---------- */

static enum relation relation_of(const struct instruction *in, uint64_t a, uint64_t b)
{
    const double left = widened(in, in->type, a), right = widened(in, in->type, b);

    if (isunordered(left, right))
        return IS_UNORDERED;
    return left < right ? IS_LESS : left > right ? IS_GREATER : IS_EQUAL;
}

/* The source that has this relation to the other, or is the only number.  -0 is less than +0. */
static uint64_t extreme(const struct instruction *in, uint64_t a, uint64_t b, enum relation wanted)
{
    const double left = widened(in, in->type, a), right = widened(in, in->type, b);
    enum relation relation = relation_of(in, a, b);

    if (relation == IS_EQUAL)
        relation = signbit(left) ? IS_LESS : IS_GREATER;
    return narrowed(in, relation == wanted || isnan(right) ? left : right);
}

static uint64_t extreme_or_nan(const struct instruction *in, uint64_t a, uint64_t b,
                               enum relation wanted)
{
    return relation_of(in, a, b) == IS_UNORDERED ? NAN_32 : extreme(in, a, b, wanted);
}

LANEWISE(compare, (relation_of(in, a, b) & in->comparison) != 0)
LANEWISE(minimum, extreme(in, a, b, IS_LESS))
LANEWISE(maximum, extreme(in, a, b, IS_GREATER))
LANEWISE(minimum_or_nan, extreme_or_nan(in, a, b, IS_LESS))
LANEWISE(maximum_or_nan, extreme_or_nan(in, a, b, IS_GREATER))

/* ---------- conversions ---------- */

static uint64_t from_integer(const struct instruction *in, uint64_t a)
{
    const uint64_t value = extend(in->source_type, a);
    const bool is_signed = in->source_type.kind == 's';

    if (in->type.bits == 32)
        return bits_32(in, is_signed ? (float)(int64_t)value : (float)value);
    return bits_64(is_signed ? (double)(int64_t)value : (double)value);
}

static double rounded(const struct instruction *in, uint64_t a)
{
    static double (*const functions[])(double) = {
        [TO_NEAREST] = nearbyint, [TO_ZERO] = trunc, [DOWNWARDS] = floor, [UPWARDS] = ceil};

    return functions[in->rounding](widened(in, in->source_type, a));
}

/* It saturates. */
static uint64_t to_integer(const struct instruction *in, uint64_t a)
{
    const bool is_signed = in->type.kind == 's';
    const uint64_t highest = UINT64_MAX >> (64 - in->type.bits + is_signed);
    const uint64_t lowest = is_signed ? ~highest : 0;
    const double value = rounded(in, a);

    if (isnan(value)) {
        const bool is_wide = in->type.bits == 64 || in->source_type.bits == 64;

        return is_wide ? extend(in->type, (uint64_t)1 << (in->type.bits - 1)) : 0;
    }
    if (value >= (double)highest)
        return highest;
    if (value <= (double)(int64_t)lowest)
        return lowest;
    return is_signed ? (uint64_t)(int64_t)value : (uint64_t)value;
}

LANEWISE(convert_width, narrowed(in, widened(in, in->source_type, a)))
LANEWISE(convert_from_integer, from_integer(in, a))
LANEWISE(convert_to_integer, to_integer(in, a))
LANEWISE(round_to_whole, narrowed(in, rounded(in, a)))

const struct opcode float_opcodes[] = {{"add.rn.FTZ.f32", "vvv", add_32},
                                       {"sub.rn.FTZ.f32", "vvv", subtract_32},
                                       {"mul.rn.FTZ.f32", "vvv", multiply_32},
                                       {"fma.rn.FTZ.f32", "vvvv", fuse_32},
                                       {"div.rn.FTZ.f32", "vvv", divide_32},
                                       {"rcp.rn.FTZ.f32", "vv", reciprocal_32},
                                       {"sqrt.rn.FTZ.f32", "vv", root_32},
                                       {"add.rn.f64", "vvv", add_64},
                                       {"sub.rn.f64", "vvv", subtract_64},
                                       {"mul.rn.f64", "vvv", multiply_64},
                                       {"fma.rn.f64", "vvvv", fuse_64},
                                       {"div.rn.f64", "vvv", divide_64},
                                       {"rcp.rn.f64", "vv", reciprocal_64},
                                       {"sqrt.rn.f64", "vv", root_64},
                                       {"neg.FTZ.FLOAT", "vv", negate},
                                       {"abs.FTZ.FLOAT", "vv", absolute},
                                       {"copysign.FLOAT", "vvv", copy_sign},
                                       {"setp.COMPARISON.FTZ.FLOAT", "vvv", compare},
                                       {"min.FTZ.FLOAT", "vvv", minimum},
                                       {"max.FTZ.FLOAT", "vvv", maximum},
                                       {"min.NaN.FTZ.f32", "vvv", minimum_or_nan},
                                       {"max.NaN.FTZ.f32", "vvv", maximum_or_nan},
                                       {"cvt.FTZ.f64.f32", "vv", convert_width},
                                       {"cvt.rn.FTZ.f32.f64", "vv", convert_width},
                                       {"cvt.rn.FLOAT.INT", "vv", convert_from_integer},
                                       {"cvt.ROUNDING.FTZ.INT.FLOAT", "vv", convert_to_integer},
                                       {"cvt.ROUNDING.FTZ.FLOAT.FLOAT", "vv", round_to_whole},
                                       {0}};
