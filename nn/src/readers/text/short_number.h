/* SPDX-License-Identifier: MIT */
#ifndef NN_SHORT_NUMBER_H
#define NN_SHORT_NUMBER_H

/*
 * The common case of nn_cell_number, such as -12.5.  It is inline because a table has millions.
 *
 * DESIGN: up to eight bytes are read as one integer, so that no branch depends on the number of
 * digits, the sign or the place of the decimal mark.
 */

#include "bytes.h"
#include "cell.h"

enum {
    NUMBER_GROUP_DIGITS = 3,
    NUMBER_DIGITS_MAX = 19 /* fit into 64 bits */,
    NUMBER_SCALE_MAX = 27
};

/* digits / 10^scale, correctly rounded.  The scale is at most NUMBER_SCALE_MAX. */
double nn_number_scaled(uint64_t digits, size_t scale);

/* Digits with at most one decimal mark, of any length.  NUMBER_NONE also if they are too many. */
enum number_form nn_number_long(const char *at, size_t len, char decimal, double *out);

/* What short_number returns, in less time. */
enum number_form nn_number_form(const char *at, size_t len, char decimal);

/* Each byte holds a digit's value, and the lowest byte is the first. */
static inline uint64_t value_of_eight(uint64_t digits)
{
    const uint64_t pairs = (digits * (10 << 8 | 1)) >> 8 & UINT64_C(0x00ff00ff00ff00ff);
    const uint64_t fours = (pairs * (100 << 16 | 1)) >> 16 & UINT64_C(0x0000ffff0000ffff);

    return (fours * (UINT64_C(10000) << 32 | 1)) >> 32;
}

/* Moves the digits before the marked byte into its place, which leaves a leading zero. */
static inline uint64_t without_mark(uint64_t digits, uint64_t mark)
{
    const uint64_t before = (mark >> 7) - 1, after = ~(mark | (mark - 1));

    return (digits & before) << 8 | (digits & after);
}

/* Of a number with a decimal mark, and so many digits before and after it. */
static inline enum number_form form_with_mark(char first, size_t whole, size_t fraction)
{
    const bool may_group = (whole > 0) & (whole <= NUMBER_GROUP_DIGITS) & (first != '0');

    return (may_group & (fraction == NUMBER_GROUP_DIGITS)) ? NUMBER_AMBIGUOUS : NUMBER_DECIMAL;
}

static inline enum number_form unsigned_number(const char *at, size_t len, char decimal,
                                               double *out)
{
    static const double powers[BYTES_AT_ONCE] = {1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7};

    if (len > BYTES_AT_ONCE)
        return nn_number_long(at, len, decimal, out);
    /* The last digit goes into the highest byte, which leaves leading zeros. */
    const uint64_t digits = (bytes_load_few(at, len) ^ bytes_all('0')) << 8 * (BYTES_AT_ONCE - len);
    const uint64_t others = bytes_above(digits, 9);

    if (others == 0) {
        *out = (double)(int64_t)value_of_eight(digits);
        return NUMBER_WHOLE;
    }
    const size_t fraction = BYTES_AT_ONCE - 1 - bytes_first(others), whole = len - 1 - fraction;
    if ((others & (others - 1)) != 0 || at[whole] != decimal || len == 1)
        return NUMBER_NONE;
    /* Both operands of the division are exact, so the quotient is correctly rounded. */
    *out = (double)(int64_t)value_of_eight(without_mark(digits, others)) / powers[fraction];
    return form_with_mark(at[0], whole, fraction);
}

/* 1 if the text begins with a minus sign, or else 0.  This takes the borrow of a subtraction,
 * because GCC turns a comparison into a branch, which mixed signs make unpredictable. */
static inline size_t minus_len(const char *at, size_t len)
{
    return len > 0 ? (((uint64_t)(unsigned char)at[0] ^ '-') - 1) >> 63 : 0;
}

/* NUMBER_NONE: only nn_cell_number can tell. */
static inline enum number_form short_number(const char *at, size_t len, char decimal, double *out)
{
    static const double signs[2] = {1, -1};
    const size_t sign_len = minus_len(at, len);
    double size;

    if (len == sign_len)
        return NUMBER_NONE;
    const enum number_form form = unsigned_number(at + sign_len, len - sign_len, decimal, &size);
    if (form != NUMBER_NONE)
        *out = signs[sign_len] * size;
    return form;
}

#endif
