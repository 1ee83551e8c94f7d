/* SPDX-License-Identifier: MIT */
/* DESIGN: a double has 29 more bits than a float, so multiplying by a power of ten gives the nine
 * digits with an error of under a millionth of the last one.  That decides the rounding unless the
 * product is inexact and almost halfway between two results, which is left to printf.
 *
 * A double's 17 digits come from the exact product with a power of ten, which fma() gives as the
 * sum of two doubles.  Only the powers up to 1e22 are exact, so printf gets the sizes below 1e-6
 * and from 1e17 on. */
#include <coordinator/store/float_text.h>

#include <assert.h>
#include <float.h>
#include <math.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

enum {
    WORD_DIGITS = 8,
    WORD_END = 100000000,
    EXACT_POWER_MAX = 22,
    FLOAT_EXACT_SCALE_MAX = 12, /* a float times 5^12 fits into a double */
    FIXED_EXPONENT_MIN = -4,    /* of a value that %g prints without an exponent */
    POWER_MIN = -31             /* the exponent of powers[0] */
};

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "a word's first digit is its lowest byte");

/* They cover 8 minus the decimal exponent of any normal float, and one less. */
static const double powers[] = {
    1e-31, 1e-30, 1e-29, 1e-28, 1e-27, 1e-26, 1e-25, 1e-24, 1e-23, 1e-22, 1e-21, 1e-20,
    1e-19, 1e-18, 1e-17, 1e-16, 1e-15, 1e-14, 1e-13, 1e-12, 1e-11, 1e-10, 1e-9,  1e-8,
    1e-7,  1e-6,  1e-5,  1e-4,  1e-3,  1e-2,  1e-1,  1e0,   1e1,   1e2,   1e3,   1e4,
    1e5,   1e6,   1e7,   1e8,   1e9,   1e10,  1e11,  1e12,  1e13,  1e14,  1e15,  1e16,
    1e17,  1e18,  1e19,  1e20,  1e21,  1e22,  1e23,  1e24,  1e25,  1e26,  1e27,  1e28,
    1e29,  1e30,  1e31,  1e32,  1e33,  1e34,  1e35,  1e36,  1e37,  1e38,  1e39,  1e40,
    1e41,  1e42,  1e43,  1e44,  1e45,  1e46,  1e47};

static const double halfway_margin = 1e-5;

/* The value is number times 10^(exponent + 1 - precision). */
struct decimal {
    uint64_t number; /* 0, or of exactly `precision` digits */
    size_t precision;
    int exponent;
};

static double power_of_ten(int exponent)
{
    return powers[exponent - POWER_MIN];
}

/* The floor of the binary exponent times log10(2), which is right or one too small. */
static int estimate_exponent(double size)
{
    enum { LOG10_OF_2 = 78913, SHIFT = 18 };
    uint64_t bits;

    memcpy(&bits, &size, sizeof bits);
    return ((int)(bits >> (DBL_MANT_DIG - 1)) - (DBL_MAX_EXP - 1)) * LOG10_OF_2 >> SHIFT;
}

/* For a positive, normal float.  false: the rounding is in doubt. */
static bool round_float(double size, struct decimal *out)
{
    const double end = power_of_ten(FLT_DECIMAL_DIG);
    int exponent = estimate_exponent(size);

    exponent += size * power_of_ten(FLT_DECIMAL_DIG - 1 - exponent) >= end;
    const int scale = FLT_DECIMAL_DIG - 1 - exponent;
    const double scaled = size * power_of_ten(scale);
    const long rounded = lrint(scaled);
    const bool is_exact = scale >= 0 && scale <= FLOAT_EXACT_SCALE_MAX;

    *out = (struct decimal){(uint64_t)rounded, FLT_DECIMAL_DIG, exponent};
    return (is_exact || fabs(scaled - (double)rounded) < 0.5 - halfway_margin) &&
           (double)rounded < end;
}

/* false: the size is out of range, or so close to a power of ten that its exponent is in doubt. */
static bool round_double(double size, struct decimal *out)
{
    const double start = power_of_ten(DBL_DECIMAL_DIG - 1), end = power_of_ten(DBL_DECIMAL_DIG);

    if (!(size >= power_of_ten(DBL_DECIMAL_DIG - 1 - EXACT_POWER_MAX) && size < end))
        return false;
    int exponent = estimate_exponent(size);

    exponent += size >= power_of_ten(exponent + 1);
    const double power = power_of_ten(DBL_DECIMAL_DIG - 1 - exponent), scaled = size * power;
    /* Above 2^53, `scaled` is an even integer, so rounding the rest rounds their sum. */
    const int64_t rounded = (int64_t)scaled + llrint(fma(size, power, -scaled));

    *out = (struct decimal){(uint64_t)rounded, DBL_DECIMAL_DIG, exponent};
    /* Whole powers of ten are common, and exact. */
    return (scaled > start || (scaled == start && exponent >= 0)) && scaled < end;
}

/* A byte for the value of each of eight digits.  The number is halved three times, and one
 * multiplication divides all of its parts. */
static uint64_t digits_of(uint32_t number)
{
    const uint64_t fours = number / 10000 | (uint64_t)(number % 10000) << 32;
    const uint64_t hundreds = (fours * 10486 >> 20) & UINT64_C(0x0000007f0000007f);
    const uint64_t pairs = hundreds | (fours - 100 * hundreds) << 16;
    const uint64_t tens = (pairs * 103 >> 10) & UINT64_C(0x000f000f000f000f);

    return tens | (pairs - 10 * tens) << 8;
}

static void write_word(uint64_t digits, char *out)
{
    const uint64_t text = digits + UINT64_C(0x0101010101010101) * '0';

    memcpy(out, &text, sizeof text);
}

/* Writes all digits, and returns their count without the trailing zeros. */
static inline size_t write_digits(struct decimal decimal, char *out)
{
    size_t count = 0;

    for (size_t end = decimal.precision; end > 1; end -= WORD_DIGITS) {
        const uint64_t digits = digits_of((uint32_t)(decimal.number % WORD_END));

        write_word(digits, out + end - WORD_DIGITS);
        if (count == 0 && digits != 0)
            count = end - (size_t)__builtin_clzll(digits) / 8;
        decimal.number /= WORD_END;
    }
    out[0] = (char)('0' + decimal.number);
    return count > 0 ? count : 1;
}

/* With `whole` digits before the point, which is left out if nothing follows it. */
static inline size_t write_with_point(struct decimal decimal, size_t whole, char *out)
{
    const size_t count = write_digits(decimal, out + 1);

    memmove(out, out + 1, whole);
    out[whole] = '.';
    return count > whole ? count + 1 : whole;
}

static inline size_t write_decimal(struct decimal decimal, char *out)
{
    static const char small_start[] = "0.000";
    const int exponent = decimal.exponent;
    const size_t magnitude = (size_t)(exponent < 0 ? -exponent : exponent);

    if (exponent >= 0 && magnitude < decimal.precision)
        return write_with_point(decimal, magnitude + 1, out);
    if (exponent < 0 && exponent >= FIXED_EXPONENT_MIN) {
        memcpy(out, small_start, sizeof small_start);
        return magnitude + 1 + write_digits(decimal, out + magnitude + 1);
    }
    size_t len = write_with_point(decimal, 1, out);

    out[len++] = 'e';
    out[len++] = exponent < 0 ? '-' : '+';
    out[len++] = (char)('0' + magnitude / 10);
    out[len++] = (char)('0' + magnitude % 10);
    return len;
}

size_t float_text(float value, char out[FLOAT_TEXT_MAX])
{
    const size_t sign_len = signbit(value) != 0;
    struct decimal decimal = {0, FLT_DECIMAL_DIG, 0};

    out[0] = '-';
    if (value == 0 || (isnormal(value) && round_float(fabs((double)value), &decimal)))
        return sign_len + write_decimal(decimal, out + sign_len);
    return (size_t)snprintf(out, FLOAT_TEXT_MAX, "%.9g", (double)value);
}

size_t double_text(double value, char out[FLOAT_TEXT_MAX])
{
    const size_t sign_len = signbit(value) != 0;
    struct decimal decimal = {0, DBL_DECIMAL_DIG, 0};

    out[0] = '-';
    if (value == 0 || round_double(fabs(value), &decimal))
        return sign_len + write_decimal(decimal, out + sign_len);
    return (size_t)snprintf(out, FLOAT_TEXT_MAX, "%.17g", value);
}

size_t index_text(uint32_t value, char out[FLOAT_TEXT_MAX])
{
    if (value >= WORD_END)
        return (size_t)snprintf(out, FLOAT_TEXT_MAX, "%u", value);
    const uint64_t digits = digits_of(value);
    const size_t zeros = value > 0 ? (size_t)__builtin_ctzll(digits) / 8 : WORD_DIGITS - 1;

    write_word(digits >> 8 * zeros, out);
    return WORD_DIGITS - zeros;
}
