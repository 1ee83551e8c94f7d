/* SPDX-License-Identifier: MIT */
#include "short_number.h"

#include <assert.h>

enum {
    LEN_MAX = NUMBER_DIGITS_MAX + NUMBER_SCALE_MAX,
    EXACT_SCALE_MAX = 22, /* a double holds 5^22 */
    /* Up to 53 would do, but the 16 or 17 digits of printed doubles should all take one branch. */
    EXACT_BITS = 46
};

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

static inline double scaled(uint64_t digits, size_t scale)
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
    if (digits >> EXACT_BITS == 0 && scale <= EXACT_SCALE_MAX)
        return (double)(int64_t)digits / (double)(int64_t)fives[scale] * power_of_two(-(int)scale);
    return digits > 0 ? divide_exactly(digits, fives[scale], scale) : 0;
}

double nn_number_scaled(uint64_t digits, size_t scale)
{
    return scaled(digits, scale);
}

struct long_number {
    const char *mark; /* the only character that is no digit; NULL: there is none so far */
    uint64_t digits;
    bool needs_digits;
};

/* Appends the last `count` of eight bytes.  false: there is a second mark, or an overflow. */
static inline bool take_word(struct long_number *number, const char *at, size_t count)
{
    static const uint64_t tens[BYTES_AT_ONCE + 1] = {1,      10,      100,      1000,     10000,
                                                     100000, 1000000, 10000000, 100000000};
    uint64_t word = (bytes_load(at) ^ bytes_all('0')) & UINT64_MAX << 8 * (BYTES_AT_ONCE - count);
    const uint64_t others = bytes_above(word, 9);

    if (others) {
        if (number->mark || (others & (others - 1)) != 0)
            return false;
        number->mark = at + bytes_first(others);
        word = without_mark(word, others);
        count--;
    }
    if (!number->needs_digits)
        return true;
    return !__builtin_mul_overflow(number->digits, tens[count], &number->digits) &&
           !__builtin_add_overflow(number->digits, value_of_eight(word), &number->digits);
}

/* The words begin at fixed places, so no branch depends on the exact number of digits. */
__attribute__((always_inline)) static inline enum number_form read_long(const char *at, size_t len,
                                                                        char decimal, double *out)
{
    struct long_number number = {.needs_digits = out != NULL};
    size_t done = BYTES_AT_ONCE;

    assert(len > BYTES_AT_ONCE);
    if (len > LEN_MAX || !take_word(&number, at, BYTES_AT_ONCE))
        return NUMBER_NONE;
    for (; len - done > BYTES_AT_ONCE; done += BYTES_AT_ONCE) {
        if (!take_word(&number, at + done, BYTES_AT_ONCE))
            return NUMBER_NONE;
    }
    if (!take_word(&number, at + len - BYTES_AT_ONCE, len - done))
        return NUMBER_NONE;
    const size_t fraction = number.mark ? (size_t)(at + len - number.mark) - 1 : 0;

    if ((number.mark && *number.mark != decimal) || fraction > NUMBER_SCALE_MAX)
        return NUMBER_NONE;
    if (out)
        *out = scaled(number.digits, fraction);
    return number.mark ? form_with_mark(at[0], len - fraction - 1, fraction) : NUMBER_WHOLE;
}

enum number_form nn_number_long(const char *at, size_t len, char decimal, double *out)
{
    assert(out);
    return read_long(at, len, decimal, out);
}

enum number_form nn_number_form(const char *at, size_t len, char decimal)
{
    const size_t sign_len = minus_len(at, len), rest = len - sign_len;
    double value;

    if (rest > BYTES_AT_ONCE && rest <= NUMBER_DIGITS_MAX)
        return read_long(at + sign_len, rest, decimal, NULL);
    return short_number(at, len, decimal, &value);
}
