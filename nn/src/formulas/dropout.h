/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FORMULAS_DROPOUT_H
#define NN_SRC_FORMULAS_DROPOUT_H

/*
 * The constants of dropout, which the host computes.  A sample has the key philox(seed, id, purpose
 * | step).  Its value i is dropped if word i % 4 of philox(key, i / 4, layer) is below the limit.
 * The others are multiplied by the scale.
 */
#include <math.h>
#include <stdint.h>

/* Philox counters are shared by all uses of randomness in a run; these are dropout's. */
static const uint64_t purpose_dropout = (uint64_t)0x6472 << 48;

static inline uint32_t dropout_limit(double chance)
{
    return (uint32_t)fmin(ceil(chance * 0x1p32), UINT32_MAX);
}

static inline float dropout_scale(double chance)
{
    return (float)(1.0 / (1.0 - chance));
}

#endif
