/* SPDX-License-Identifier: MIT */
#ifndef NN_PACKED_SAMPLE_H
#define NN_PACKED_SAMPLE_H

/*
 * The values of an NN_PACKED sample, as 32-bit words.  A finite float is one value.  A word with
 * all exponent bits set is a run: bits 7 to 22 count zeros, and bits 0 to 6 the ones after them.
 * Values after the last word are 0, and empty runs pad a sample to the size of the others.
 *
 * DESIGN: a category, a word or a bin then costs a word or two however many inputs it has, and a
 * node can expand samples without knowing the columns.
 */

#include "nn/nn.h"

#include <assert.h>
#include <math.h>
#include <string.h>

enum {
    PACKED_RUN_MARK = 0x7f800000,
    PACKED_ONES_BITS = 7,
    PACKED_ONES_MAX = (1 << PACKED_ONES_BITS) - 1,
    PACKED_ZEROS_MAX = 0xffff,
    PACKED_GROUP = 8,
    PACKED_STRETCH = 16 /* values that are copied at once */
};

/* Zero it, then set `words`.  A sample never has more words than values.  Or set `values` and `end`
 * instead, around zeroed floats: the sample is then written there as it is, and needs no end. */
struct packer {
    float *values, *end; /* the first moves on */
    uint32_t *words;
    size_t count;       /* words so far */
    size_t zeros, ones; /* the run that is not written yet */
};

/* Writes the pending run. */
void nn_packer_flush(struct packer *packer);

static inline void nn_packer_zeros(struct packer *packer, size_t count)
{
    if (packer->values) {
        packer->values += count;
        return;
    }
    if (count > 0 && packer->ones > 0)
        nn_packer_flush(packer);
    packer->zeros += count;
}

/* Writes a stretch that has `count` ones and then zeros.  A loop's end would be mispredicted. */
static inline void packed_write_stretch(float *to, size_t count)
{
    static const float ones_then_zeros[2 * PACKED_STRETCH] = {1, 1, 1, 1, 1, 1, 1, 1,
                                                              1, 1, 1, 1, 1, 1, 1, 1};

    memcpy(to, ones_then_zeros + PACKED_STRETCH - count, PACKED_STRETCH * sizeof *to);
}

static inline void nn_packer_ones(struct packer *packer, size_t count)
{
    if (!packer->values) {
        packer->ones += count;
        return;
    }
    if (count <= PACKED_STRETCH && packer->end - packer->values >= PACKED_STRETCH) {
        packed_write_stretch(packer->values, count);
    } else {
        for (size_t i = 0; i < count; i++)
            packer->values[i] = 1;
    }
    packer->values += count;
}

static inline void nn_packer_value(struct packer *packer, float value)
{
    assert(isfinite(value));
    if (packer->values) {
        *packer->values++ = value + 0.0f; /* a packed sample has no -0 */
    } else if (value == 0) {
        nn_packer_zeros(packer, 1);
    } else if (value == 1) {
        nn_packer_ones(packer, 1);
    } else {
        if (packer->zeros + packer->ones > 0)
            nn_packer_flush(packer);
        memcpy(&packer->words[packer->count++], &value, sizeof value);
    }
}

/* `count` values: 1 at `idx` if that is below `count`, else 0. */
static inline void nn_packer_one_hot(struct packer *packer, size_t idx, size_t count)
{
    nn_packer_zeros(packer, idx < count ? idx : count);
    if (idx < count) {
        nn_packer_ones(packer, 1);
        nn_packer_zeros(packer, count - idx - 1);
    }
}

/* Ends the sample, and pads it to at least `count` words. */
void nn_packer_end(struct packer *packer, size_t count);

/* Reads a sample.  Set `words` (not aligned) and `count`, and zero the rest. */
struct unpacker {
    const uint8_t *words;
    size_t count; /* words left */
    size_t at, ones;
};

/* The next value that is not in a run of zeros, and its position.  Positions rise, but any bytes
 * are accepted, so the caller must check them.  false: there are no more. */
bool nn_unpacker_next(struct unpacker *unpacker, size_t *idx, float *value);

/* Expands the first `inputs` values of a sample. */
void nn_unpacker_row(struct unpacker unpacker, size_t inputs, float *row);

/* Expands the first `inputs` values of several samples side by side, into the first columns of x,
 * which is (inputs, count).  This is faster than the above unless nearly all values are 0. */
void nn_unpacker_group(struct unpacker unpackers[PACKED_GROUP], size_t inputs, size_t count,
                       float *x);

#endif
