/* SPDX-License-Identifier: MIT */
#include "mask.h"

#include <assert.h>
#include <string.h>

enum { NONCE_WORDS, NONCE_TOTALS };
enum { TOTAL_COUNT = 3 + SECAGG_COUNTERS };

static_assert(sizeof(struct secagg_totals) == TOTAL_COUNT * sizeof(uint64_t), "sent as it lies");

static void subtract_words(uint32_t *sum, const uint32_t *terms, size_t count)
{
    for (size_t i = 0; i < count; i++)
        sum[i] -= terms[i];
}

void mask_words(const struct mask *masks, size_t mask_count, size_t first, uint32_t *words,
                size_t count)
{
    uint32_t stream[MASK_TILE];

    for (size_t at = 0; at < count; at += MASK_TILE) {
        size_t part = count - at < MASK_TILE ? count - at : MASK_TILE;

        for (size_t m = 0; m < mask_count; m++) {
            secret_stream(masks[m].key, NONCE_WORDS, (first + at) * sizeof *words, stream,
                          part * sizeof *words);
            if (masks[m].is_negative)
                subtract_words(words + at, stream, part);
            else
                mask_add_words(words + at, stream, part);
        }
    }
    secret_wipe(stream, sizeof stream);
}

void mask_totals(const struct mask *masks, size_t mask_count, struct secagg_totals *totals)
{
    uint64_t stream[TOTAL_COUNT];

    for (size_t m = 0; m < mask_count; m++) {
        secret_stream(masks[m].key, NONCE_TOTALS, 0, stream, sizeof stream);
        for (size_t i = 0; masks[m].is_negative && i < TOTAL_COUNT; i++)
            stream[i] = -stream[i];
        mask_add_totals(totals, stream);
    }
    secret_wipe(stream, sizeof stream);
}

void mask_add_words(uint32_t *sum, const void *terms, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        uint32_t term;

        memcpy(&term, (const uint8_t *)terms + i * sizeof term, sizeof term);
        sum[i] += term;
    }
}

void mask_add_totals(struct secagg_totals *sum, const void *terms)
{
    struct secagg_totals term;

    memcpy(&term, terms, sizeof term);
    sum->weight += term.weight;
    sum->clipped_count += term.clipped_count;
    sum->nonfinite_count += term.nonfinite_count;
    for (size_t i = 0; i < SECAGG_COUNTERS; i++)
        sum->counters[i] += term.counters[i];
    secret_wipe(&term, sizeof term);
}
