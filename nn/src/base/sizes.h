/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_SIZES_H
#define NN_SRC_SIZES_H

/* Arithmetic on sizes. */
#include <assert.h>
#include <stddef.h>

static inline size_t size_min(size_t a, size_t b)
{
    return a < b ? a : b;
}

static inline size_t size_max(size_t a, size_t b)
{
    return a > b ? a : b;
}

static inline size_t div_ceil(size_t count, size_t unit)
{
    assert(unit > 0);
    return (count + unit - 1) / unit;
}

/* Rounds a number of floats up to whole cache lines. */
static inline size_t whole_lines(size_t floats)
{
    return (floats + 15) & ~(size_t)15;
}

struct range {
    size_t first, end;
};

#endif
