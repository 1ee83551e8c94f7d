/* SPDX-License-Identifier: MIT */
#include "short_number.h"

#include <assert.h>

enum { LEN_MAX = NUMBER_DIGITS_MAX + NUMBER_SCALE_MAX };

__extension__ typedef unsigned __int128 uint128;

/* 2^exponent, for a normal number. */
static double power_of_two(int exponent)
{
    const uint64_t bits = (uint64_t)(1023 + exponent) << 52;
    double power;

    memcpy(&power, &bits, sizeof power);
    return power;
}

/* 10^scale is 5^scale 2^scale.  The quotient by the first factor has at least 62 bits, and its
 * lowest is set if there is a remainder, so that its conversion rounds as the exact one would. */
static double divide_exactly(uint64_t digits, uint64_t fives, size_t scale)
{
    const int up = __builtin_clzll(digits), down = __builtin_clzll(fives);
    const uint128 dividend = (uint128)(digits << up) << 62;
    const uint64_t divisor = fives << down, quotient = (uint64_t)(dividend / divisor);
    const bool has_remainder = quotient * divisor != (uint64_t)dividend;

    return (double)(int64_t)(quotient | has_remainder) * power_of_two(down - up - 62 - (int)scale);
}

double nn_number_scaled(uint64_t digits, size_t scale)
{
    static const uint64_t fives[NUMBER_SCALE_MAX + 1] = {
        1,
        5,
        25,
        125,
        625,
        3125,
        15625,
        78125,
        390625,
        1953125,
        9765625,
        48828125,
        244140625,
        1220703125,
        6103515625,
        30517578125,
        152587890625,
        762939453125,
        3814697265625,
        19073486328125,
        95367431640625,
        476837158203125,
        2384185791015625,
        11920928955078125,
        59604644775390625,
        298023223876953125,
        1490116119384765625,
        7450580596923828125,
    };

    assert(scale <= NUMBER_SCALE_MAX);
    return digits > 0 ? divide_exactly(digits, fives[scale], scale) : 0;
}

/* Appends digits to *value, which may wrap around, and returns where they end. */
static inline const char *take_digits(const char *at, const char *end, uint64_t *value)
{
    static const uint64_t tens[BYTES_AT_ONCE + 1] = {1,      10,      100,      1000,     10000,
                                                     100000, 1000000, 10000000, 100000000};
    size_t count = BYTES_AT_ONCE;

    while (at < end && count == BYTES_AT_ONCE) {
        /* The text has more than eight bytes, so its last eight can be read. */
        const size_t left = (size_t)(end - at), len = left < BYTES_AT_ONCE ? left : BYTES_AT_ONCE;
        const uint64_t bytes = bytes_load(at + len - BYTES_AT_ONCE) >> 8 * (BYTES_AT_ONCE - len);
        const uint64_t digits = bytes ^ bytes_all('0'), others = bytes_above(digits, 9);

        count = others ? bytes_first(others) : BYTES_AT_ONCE;
        if (count > 0)
            *value = *value * tens[count] + value_of_eight(digits << 8 * (BYTES_AT_ONCE - count));
        at += count;
    }
    return at;
}

enum number_form nn_number_long(const char *at, size_t len, char decimal, double *out)
{
    const char *end = at + len;
    uint64_t digits = 0;

    assert(len > BYTES_AT_ONCE);
    if (len > LEN_MAX)
        return NUMBER_NONE;
    const char *mark = take_digits(at, end, &digits);
    const size_t whole = (size_t)(mark - at), fraction = mark < end ? len - whole - 1 : 0;
    size_t significant = whole + fraction;

    if (mark < end && (*mark != decimal || take_digits(mark + 1, end, &digits) < end))
        return NUMBER_NONE;
    for (const char *c = at; significant > NUMBER_DIGITS_MAX && (*c == '0' || *c == decimal); c++)
        significant -= *c == '0';
    if (significant > NUMBER_DIGITS_MAX || fraction > NUMBER_SCALE_MAX)
        return NUMBER_NONE;
    *out = nn_number_scaled(digits, fraction);
    return mark < end ? form_with_mark(at[0], whole, fraction) : NUMBER_WHOLE;
}
