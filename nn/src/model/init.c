/* SPDX-License-Identifier: MIT */
/* Normal and uniform numbers from Philox. */
#include "init.h"

#include "../base/elementary.h"

enum { WORDS = 4, PAIRS = ELEMENTARY_BATCH };

/* Philox counters are shared by all uses of randomness in a run; this one is initialisation. */
static const uint64_t purpose_init = (uint64_t)1 << 32;

static void draw(const struct init_stream *stream, size_t block, uint32_t words[WORDS])
{
    nn_philox(stream->seed, (uint64_t)block, purpose_init | stream->tensor, words);
}

/* In (0, 1): a logarithm is taken of it. */
static double open_unit(uint32_t word)
{
    return ((double)word + 0.5) * 0x1p-32;
}

/* Box and Muller: two words make two normal numbers. */
static void normal_pairs(const uint32_t words[2 * PAIRS], double out[2 * PAIRS])
{
    double unit[PAIRS], turns[PAIRS], logs[PAIRS], sine[PAIRS], cosine[PAIRS];

    for (size_t i = 0; i < PAIRS; i++) {
        unit[i] = open_unit(words[2 * i]);
        turns[i] = (double)words[2 * i + 1] * 0x1p-32;
    }
    elementary_log_batch(unit, logs);
    elementary_sincos_batch(turns, sine, cosine);
    for (size_t i = 0; i < PAIRS; i++) {
        const double radius = __builtin_sqrt(-2.0 * logs[i]);

        out[2 * i] = radius * cosine[i];
        out[2 * i + 1] = radius * sine[i];
    }
}

void init_normal(const struct init_stream *stream, double deviation, float *out, size_t count)
{
    for (size_t i = 0; i < count; i += 2 * PAIRS) {
        uint32_t words[2 * PAIRS];
        double values[2 * PAIRS];

        for (size_t j = 0; j < 2 * PAIRS; j += WORDS)
            draw(stream, (i + j) / WORDS, words + j);
        normal_pairs(words, values);
        for (size_t j = 0; j < 2 * PAIRS && i + j < count; j++)
            out[i + j] = (float)(deviation * values[j]);
    }
}

void init_uniform(const struct init_stream *stream, double limit, float *out, size_t count)
{
    for (size_t i = 0; i < count; i += WORDS) {
        uint32_t words[WORDS];
        draw(stream, i / WORDS, words);
        for (size_t j = 0; j < WORDS && i + j < count; j++)
            out[i + j] = (float)(limit * ((double)words[j] * 0x1p-31 - 1.0));
    }
}
