/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FORMULAS_PHILOX_H
#define NN_SRC_FORMULAS_PHILOX_H

/*
 * Philox4x32-10 (Salmon, Moraes, Dror, Shaw: "Parallel random numbers: as easy as 1, 2, 3", SC11).
 * Random numbers without state: whoever computes a sample gets the same ones.
 */
#include "scalar.h"

enum { PHILOX_ROUNDS = 10, PHILOX_WORDS = 4 };

CONSTANT uint32_t philox_multiplier[2] = {0xD2511F53u, 0xCD9E8D57u};
CONSTANT uint32_t philox_weyl[2] = {0x9E3779B9u, 0xBB67AE85u};

/* Turns `ways` counters into random words.  They go side by side, because each round waits for the
 * last. */
HOT void philox_rounds(const vec_words key[2], vec_words (*counters)[PHILOX_WORDS], size_t ways)
{
    vec_words low = key[0], high = key[1];

    for (int i = 0; i < PHILOX_ROUNDS; i++) {
        UNROLL
        for (size_t k = 0; k < ways; k++) {
            vec_words *c = counters[k];
            const struct wide_product first = vec_multiply_wide(c[0], philox_multiplier[0]);
            const struct wide_product second = vec_multiply_wide(c[2], philox_multiplier[1]);

            c[0] = second.high ^ c[1] ^ low;
            c[1] = second.low;
            c[2] = first.high ^ c[3] ^ high;
            c[3] = first.low;
        }
        low += philox_weyl[0];
        high += philox_weyl[1];
    }
}

#ifndef VEC_IS_WIDE

/* As nn_philox. */
INLINE void philox(uint64_t key, uint64_t counter_low, uint64_t counter_high,
                   uint32_t out[PHILOX_WORDS])
{
    const uint32_t key_words[2] = {(uint32_t)key, (uint32_t)(key >> 32)};
    uint32_t counter[PHILOX_WORDS] = {(uint32_t)counter_low, (uint32_t)(counter_low >> 32),
                                      (uint32_t)counter_high, (uint32_t)(counter_high >> 32)};

    philox_rounds(key_words, &counter, 1);
    UNROLL
    for (size_t i = 0; i < PHILOX_WORDS; i++)
        out[i] = counter[i];
}

#endif

#endif
