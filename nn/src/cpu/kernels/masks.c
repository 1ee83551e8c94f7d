/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: each element of a vector is one call of Philox, which gives a *quad*: four values of a
 * sample.  A vector holds one quad of VEC samples, or several successive quads of fewer.
 */
#include "masks.h"

#include "lanes.h"

#include "../../formulas/philox.h"

enum { WORDS = PHILOX_WORDS, WAYS = 2 /* calls side by side */ };

/* Up to a vector of samples. */
struct lanes {
    size_t first, samples, quads;
    vec_words key[2], offset; /* the latter in quads, from the first of the vector */
};

INLINE vec_words all_words(uint64_t word)
{
    return (vec_words){0} + (uint32_t)word;
}

static struct lanes lanes_from(const struct draw *job, size_t first)
{
    const size_t samples = vec_count(job->count, first);
    const vec_words seed[2] = {all_words(job->seed), all_words(job->seed >> 32)};
    vec_words counter[WORDS] = {{0}, {0}, all_words(job->stream), all_words(job->stream >> 32)};
    struct lanes lanes = {.first = first, .samples = samples, .quads = VEC / size_max(samples, 1)};

    for (size_t q = 0, k = 0; q < lanes.quads; q++) {
        for (size_t i = first; i < first + samples; i++, k++) {
            const uint64_t id = job->ids == NULL ? i : job->ids[i];

            counter[0][k] = (uint32_t)id;
            counter[1][k] = (uint32_t)(id >> 32);
            lanes.offset[k] = (uint32_t)q;
        }
    }
    philox_rounds(seed, &counter, 1);
    lanes.key[0] = counter[0];
    lanes.key[1] = counter[1];
    return lanes;
}

/* Stores the quads of one vector, whose first value is `first`. */
HOT void store_quads(const struct draw *job, const struct lanes *lanes, size_t first,
                     const vec_words words[WORDS])
{
    const size_t count = job->count, end = size_min(first + WORDS * lanes->quads, job->values.end);
    float *to = job->mask + lanes->first;
    vec masks[WORDS + 1] = {{0}}; /* a load from the last word may reach beyond it */
    const float *drawn = (const float *)masks;

    UNROLL
    for (size_t j = 0; j < WORDS; j++)
        masks[j] = vec_select(words[j] < job->limit, vec_all(0.0f), vec_all(job->scale));
    if (count == 1 && end == first + WORDS * VEC) {
        for (size_t k = 0; k < VEC; k++) {
            for (size_t j = 0; j < WORDS; j++)
                to[first + WORDS * k + j] = drawn[j * VEC + k];
        }
        return;
    }
    for (size_t i = 0; first + i < end; i++) {
        const vec mask = vec_load(drawn + i % WORDS * VEC + i / WORDS * lanes->samples);

        vec_store_first(to + (first + i) * count, mask, lanes->samples);
    }
}

static void draw(const struct draw *given)
{
    const struct draw job = *given;

    assert(job.values.first % WORDS == 0);
    assert(job.values.end / WORDS < UINT32_MAX - WAYS * VEC);
    for (size_t sample = 0; sample < job.count; sample += VEC) {
        const struct lanes lanes = lanes_from(&job, sample);
        const size_t step = WORDS * lanes.quads;

        for (size_t i = job.values.first; i < job.values.end; i += WAYS * step) {
            vec_words counters[WAYS][WORDS] = {{{0}}};

            UNROLL
            for (size_t k = 0; k < WAYS; k++) {
                counters[k][0] = lanes.offset + all_words((i + k * step) / WORDS);
                counters[k][2] = all_words(job.layer);
            }
            philox_rounds(lanes.key, counters, WAYS);
            UNROLL
            for (size_t k = 0; k < WAYS; k++)
                store_quads(&job, &lanes, i + k * step, counters[k]);
        }
    }
}

const struct masks FOR_ISA(masks) = {.draw = draw};
