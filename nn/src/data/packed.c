/* SPDX-License-Identifier: MIT */
#include "packed.h"

#include <assert.h>
#include <math.h>
#include <string.h>

enum { RUN_MARK = 0x7f800000, ONES_BITS = 7, ONES_MAX = (1 << ONES_BITS) - 1, ZEROS_MAX = 0xffff };

static void put(struct packer *packer, uint32_t word)
{
    if (packer->words)
        packer->words[packer->count] = word;
    packer->count++;
}

static void flush(struct packer *packer)
{
    while (packer->zeros + packer->ones > 0) {
        const size_t zeros = packer->zeros < ZEROS_MAX ? packer->zeros : ZEROS_MAX;
        const size_t ones = zeros < packer->zeros     ? 0
                            : packer->ones < ONES_MAX ? packer->ones
                                                      : ONES_MAX;

        put(packer, (uint32_t)(RUN_MARK | zeros << ONES_BITS | ones));
        packer->zeros -= zeros;
        packer->ones -= ones;
    }
}

void nn_packer_zeros(struct packer *packer, size_t count)
{
    if (count > 0 && packer->ones > 0)
        flush(packer);
    packer->zeros += count;
}

void nn_packer_ones(struct packer *packer, size_t count)
{
    packer->ones += count;
}

void nn_packer_value(struct packer *packer, float value)
{
    uint32_t word;

    assert(isfinite(value));
    if (value == 0) {
        nn_packer_zeros(packer, 1);
    } else if (value == 1) {
        nn_packer_ones(packer, 1);
    } else {
        flush(packer);
        memcpy(&word, &value, sizeof word);
        put(packer, word);
    }
}

void nn_packer_one_hot(struct packer *packer, size_t idx, size_t count)
{
    nn_packer_zeros(packer, idx < count ? idx : count);
    if (idx < count) {
        nn_packer_ones(packer, 1);
        nn_packer_zeros(packer, count - idx - 1);
    }
}

void nn_packer_end(struct packer *packer, size_t count)
{
    if (packer->ones > 0)
        flush(packer);
    while (packer->count < count)
        put(packer, RUN_MARK);
}

bool nn_unpacker_next(struct unpacker *unpacker, size_t *idx, float *value)
{
    uint32_t word;

    while (unpacker->ones == 0) {
        if (unpacker->count == 0)
            return false;
        memcpy(&word, unpacker->words, sizeof word);
        unpacker->words += sizeof word;
        unpacker->count--;
        if ((word & RUN_MARK) != RUN_MARK) {
            memcpy(value, &word, sizeof word);
            *idx = unpacker->at++;
            return true;
        }
        unpacker->at += word >> ONES_BITS & ZEROS_MAX;
        unpacker->ones = word & ONES_MAX;
    }
    unpacker->ones--;
    *value = 1;
    *idx = unpacker->at++;
    return true;
}
