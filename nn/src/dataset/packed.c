/* SPDX-License-Identifier: MIT */
#include "packed.h"

enum { TILE_INPUTS = 768 }; /* the tiles of a group fit the first cache */

void nn_packer_flush(struct packer *packer)
{
    while (packer->zeros + packer->ones > 0) {
        const size_t zeros = packer->zeros < PACKED_ZEROS_MAX ? packer->zeros : PACKED_ZEROS_MAX;
        const size_t ones = zeros < packer->zeros            ? 0
                            : packer->ones < PACKED_ONES_MAX ? packer->ones
                                                             : PACKED_ONES_MAX;

        packer->words[packer->count++] =
            (uint32_t)(PACKED_RUN_MARK | zeros << PACKED_ONES_BITS | ones);
        packer->zeros -= zeros;
        packer->ones -= ones;
    }
}

void nn_packer_end(struct packer *packer, size_t count)
{
    if (packer->ones > 0)
        nn_packer_flush(packer);
    while (packer->count < count)
        packer->words[packer->count++] = PACKED_RUN_MARK;
}

static uint32_t word_at(const struct unpacker *unpacker, size_t idx)
{
    uint32_t word;

    memcpy(&word, unpacker->words + idx * sizeof word, sizeof word);
    return word;
}

static bool is_run(uint32_t word)
{
    return (word & PACKED_RUN_MARK) == PACKED_RUN_MARK;
}

static void skip_words(struct unpacker *unpacker, size_t count)
{
    unpacker->words += count * sizeof(uint32_t);
    unpacker->count -= count;
}

/* Passes the zeros of a run, and leaves its ones pending. */
static void take_run(struct unpacker *unpacker)
{
    const uint32_t word = word_at(unpacker, 0);

    unpacker->at += word >> PACKED_ONES_BITS & PACKED_ZEROS_MAX;
    unpacker->ones = word & PACKED_ONES_MAX;
    skip_words(unpacker, 1);
}

bool nn_unpacker_next(struct unpacker *unpacker, size_t *idx, float *value)
{
    while (unpacker->ones == 0) {
        if (unpacker->count == 0)
            return false;
        if (!is_run(word_at(unpacker, 0))) {
            memcpy(value, unpacker->words, sizeof *value);
            skip_words(unpacker, 1);
            *idx = unpacker->at++;
            return true;
        }
        take_run(unpacker);
    }
    unpacker->ones--;
    *value = 1;
    *idx = unpacker->at++;
    return true;
}

static bool has_stretch_of_values(const struct unpacker *unpacker)
{
    uint32_t runs = 0;

    if (unpacker->count < PACKED_STRETCH || is_run(word_at(unpacker, 1)))
        return false;
    for (size_t i = 0; i < PACKED_STRETCH; i++)
        runs += is_run(word_at(unpacker, i));
    return runs == 0;
}

/* Writes the values from `start` to `end` into a tile that is zeroed, and has space for a further
 * stretch.  The values before them have been read. */
static void expand(struct unpacker *state, size_t start, size_t end, float *tile)
{
    struct unpacker unpacker = *state; /* a copy stays in registers */

    while (unpacker.at < end && unpacker.ones + unpacker.count > 0) {
        float *to = tile + (unpacker.at - start);
        const size_t most = end - unpacker.at < PACKED_STRETCH ? end - unpacker.at : PACKED_STRETCH;

        if (unpacker.ones > 0) {
            const size_t ones = unpacker.ones < most ? unpacker.ones : most;

            packed_write_stretch(to, ones);
            unpacker.ones -= ones;
            unpacker.at += ones;
        } else if (is_run(word_at(&unpacker, 0))) {
            take_run(&unpacker);
        } else if (has_stretch_of_values(&unpacker)) {
            memcpy(to, unpacker.words, PACKED_STRETCH * sizeof *to);
            skip_words(&unpacker, most);
            unpacker.at += most;
        } else {
            for (; unpacker.at < end && unpacker.count > 0 && !is_run(word_at(&unpacker, 0));
                 unpacker.at++) {
                memcpy(to++, unpacker.words, sizeof *to);
                skip_words(&unpacker, 1);
            }
        }
    }
    *state = unpacker;
}

void nn_unpacker_row(struct unpacker unpacker, size_t inputs, float *row)
{
    float tile[TILE_INPUTS + PACKED_STRETCH];

    for (size_t start = 0; start < inputs; start += TILE_INPUTS) {
        const size_t width = inputs - start < TILE_INPUTS ? inputs - start : TILE_INPUTS;

        memset(tile, 0, width * sizeof *tile);
        expand(&unpacker, start, start + width, tile);
        memcpy(row + start, tile, width * sizeof *tile);
    }
}

void nn_unpacker_group(struct unpacker unpackers[PACKED_GROUP], size_t inputs, size_t count,
                       float *x)
{
    float tiles[PACKED_GROUP][TILE_INPUTS + PACKED_STRETCH];

    for (size_t start = 0; start < inputs; start += TILE_INPUTS) {
        const size_t width = inputs - start < TILE_INPUTS ? inputs - start : TILE_INPUTS;

        for (size_t i = 0; i < PACKED_GROUP; i++) {
            memset(tiles[i], 0, width * sizeof **tiles);
            expand(&unpackers[i], start, start + width, tiles[i]);
        }
        for (size_t j = 0; j < width; j++) {
            for (size_t i = 0; i < PACKED_GROUP; i++)
                x[(start + j) * count + i] = tiles[i][j];
        }
    }
}
