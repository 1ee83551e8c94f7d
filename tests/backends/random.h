/* SPDX-License-Identifier: MIT */
#ifndef TESTS_BACKENDS_RANDOM_H
#define TESTS_BACKENDS_RANDOM_H

/*
 * A seeded stream of numbers.  Draw at most one in an expression: compilers differ in the order in
 * which they evaluate operands, and a seed must mean the same on every machine.
 */
#include <stdbool.h>
#include <stdint.h>

struct random {
    uint64_t state;
};

/* SplitMix64 (Steele, Lea and Flood 2014). */
static inline uint32_t random_word(struct random *random)
{
    uint64_t z = random->state += UINT64_C(0x9e3779b97f4a7c15);

    z = (z ^ z >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    z = (z ^ z >> 27) * UINT64_C(0x94d049bb133111eb);
    return (uint32_t)((z ^ z >> 31) >> 32);
}

/* Both ends are included. */
static inline uint32_t random_between(struct random *random, uint32_t low, uint32_t high)
{
    return low + (uint32_t)((uint64_t)random_word(random) * (high - low + 1) >> 32);
}

static inline bool random_one_in(struct random *random, uint32_t count)
{
    return random_between(random, 1, count) == 1;
}

/* From -1 to 1. */
static inline float random_float(struct random *random)
{
    return (float)(int32_t)random_word(random) * 0x1p-31f;
}

#define RANDOM_PICK(random, array)                                                                 \
    ((array)[random_between(random, 0, (uint32_t)(sizeof(array) / sizeof *(array)) - 1)])

#endif
