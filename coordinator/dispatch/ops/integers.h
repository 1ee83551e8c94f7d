/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_OPS_INTEGERS_H
#define COORDINATOR_DISPATCH_OPS_INTEGERS_H

/* Private to the files of this folder. */

#include <stdint.h>

static inline uint64_t min(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t max(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static inline uint64_t ceil_div(uint64_t a, uint64_t b)
{
    return (a + b - 1) / b;
}

#endif
