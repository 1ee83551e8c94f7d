/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_DIGITS_H
#define RDT_CORE_DIGITS_H

#include <stdint.h>

enum { DIGITS_MAX = 20 }; /* of a number of 64 bits */

/* Writes the number in decimal, without an end; returns where it ends. */
static inline char *digits_put(char *at, uint64_t value)
{
    char digits[DIGITS_MAX];
    int count = 0;

    do {
        digits[count++] = (char)('0' + value % 10);
        value /= 10;
    } while (value > 0);
    while (count > 0)
        *at++ = digits[--count];
    return at;
}

#endif
