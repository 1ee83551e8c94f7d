/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: a gradient has outliers, which would set the scale of a block and leave few levels for
 * the other values.  Random signs and a Hadamard transform spread each value over the whole block,
 * as in EDEN (Vargaftik et al. 2022).  The result is rounded with subtractive dither: the sender
 * adds a random fraction and rounds down, and the receiver subtracts the same fraction.
 *
 * EDEN's levels for a normal distribution have a slightly smaller error.  But they are unbiased
 * only if the transformed values are close to normal, which fails when one value dominates a block.
 * Dither is unbiased for any input, and needs no sum whose order would have to be fixed.
 *
 * The transform also spreads the error evenly over the block, whereas Adam divides each value by
 * its own usual size.  Where the true gradient is zero, as in unused rows of an embedding, Adam
 * would turn the error into full steps.  Where it is far smaller than its neighbours, as beside an
 * input that is not normalized, the weight would stop learning.  Such a block is *logarithmic*
 * instead: it is not transformed, and each magnitude is rounded up or down at random, to zero or to
 * one of a geometric series.  That has a larger error in all, but each value's is in proportion to
 * its size.
 *
 * The loops have fixed lengths and no branches, so the compiler vectorises them.
 */
#include <cluster/collective/rotated.h>

#include <assert.h>
#include <cluster/collective/half.h>
#include <cluster/collective/vectorised.h>

enum {
    BLOCK = ROTATED_BLOCK,
    HALF_BLOCK = BLOCK / 2,
    SCALE_LEN = 2,
    F32_SATURATED = (127 + 110) << 23 /* so that the transform cannot overflow */
};

/* The header of a logarithmic block is a bf16 whose sign is set.  It holds the largest magnitude,
 * except that its low bits give the range down to the smallest. */
enum {
    LOGARITHMIC_FLAG = HALF_SIGN,
    RANGE_MASK = 15,
    RANGE_MAX = 12,  /* its unit is an octave for every four bits of a level */
    OCTAVE = 1 << 23 /* the bits of a float are a piecewise linear logarithm */
};

/* A block is logarithmic if so many values are below the transform's error, or below an eighth of
 * it.  Of normal values with four bits, 11 and 1 are. */
enum { SMALL_VALUES_MAX = 56, TINY_VALUES_MAX = 18, TINY_OCTAVES = 3 };

/* The standard deviation of that error over the scale: 1 / sqrt(12 * BLOCK). */
static const float error_per_scale = 0.0255F;

/* ---------- random numbers ---------- */

/* The finalizer of SplitMix64 (Steele, Lea and Flood, 2014). */
static uint64_t mix(uint64_t x)
{
    x = (x ^ x >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ x >> 27) * UINT64_C(0x94d049bb133111eb);
    return x ^ x >> 31;
}

/* One word for each value of the block that starts at float `first`. */
static void draw_words(uint64_t seed, size_t first, uint32_t words[restrict BLOCK])
{
    const uint64_t key = mix(mix(seed) + first + 1);

    for (uint32_t i = 0; i < BLOCK; i++) {
        uint32_t word = ((uint32_t)key + i * UINT32_C(0x9e3779b9)) ^ (uint32_t)(key >> 32);

        word = (word ^ word >> 16) * UINT32_C(0x85ebca6b);
        words[i] = (word ^ word >> 13) * UINT32_C(0xc2b2ae35);
    }
}

static float with_random_sign(float value, uint32_t word)
{
    return float_of(bits_of(value) ^ (word & ~(uint32_t)F32_MAGNITUDE));
}

/* Uniform between 0 and 1, from the 15 bits below the sign.  Adding it to a level is exact. */
static float dither_of(uint32_t word)
{
    return (float)(int32_t)((word >> 15 & UINT16_MAX) | 1) * 0x1p-16F;
}

/* ---------- the Hadamard transform ---------- */

/* Two stages at once: between values that are `distance` apart, and then twice as far. */
static inline void combine_distant(float values[restrict BLOCK], size_t distance)
{
    for (float *group = values; group < values + BLOCK; group += 4 * distance) {
        for (size_t i = 0; i < distance; i++) {
            const float a = group[i], b = group[i + distance];
            const float c = group[i + 2 * distance], d = group[i + 3 * distance];

            group[i] = (a + b) + (c + d);
            group[i + distance] = (a - b) + (c - d);
            group[i + 2 * distance] = (a + b) - (c + d);
            group[i + 3 * distance] = (a - b) - (c - d);
        }
    }
}

/* Neighbours share a vector register, so their stages also move the results apart. */
static void combine_neighbours(const float in[restrict BLOCK], float out[restrict BLOCK])
{
    for (size_t i = 0; i < HALF_BLOCK; i++) {
        out[i] = in[2 * i] + in[2 * i + 1];
        out[i + HALF_BLOCK] = in[2 * i] - in[2 * i + 1];
    }
}

static void restore_neighbours(const float in[restrict BLOCK], float out[restrict BLOCK])
{
    for (size_t i = 0; i < HALF_BLOCK; i++) {
        out[2 * i] = in[i] + in[i + HALF_BLOCK];
        out[2 * i + 1] = in[i] - in[i + HALF_BLOCK];
    }
}

/* Both overwrite `in`.  Together they multiply the values by BLOCK. */
static void transform(float in[restrict BLOCK], float out[restrict BLOCK])
{
    combine_distant(in, 8);
    combine_distant(in, 32);
    combine_neighbours(in, out);
    combine_neighbours(out, in);
    combine_neighbours(in, out);
}

static void transform_back(float in[restrict BLOCK], float out[restrict BLOCK])
{
    restore_neighbours(in, out);
    restore_neighbours(out, in);
    restore_neighbours(in, out);
    combine_distant(out, 32);
    combine_distant(out, 8);
}

/* As codec_bits(), which the kernels cannot inline. */
static uint32_t level_bits(enum codec_kind kind)
{
    return kind == CODEC_ROT4 ? 4 : kind == CODEC_ROT6 ? 6 : 8;
}

static int32_t top_level(enum codec_kind kind)
{
    return (1 << level_bits(kind)) - 1;
}

/* ---------- logarithmic blocks ---------- */

/* A level is twice the index of a magnitude, plus its sign.  Index 0 is zero, and the bits of the
 * others are base + index * step. */
struct series {
    uint32_t base, step;
};

static struct series series_of(enum codec_kind kind, uint32_t header)
{
    const uint32_t last = (uint32_t)top_level(kind) / 2;
    const uint32_t range = (header & RANGE_MASK) * level_bits(kind) * (OCTAVE / 4);
    const uint32_t step = range / (last - 1);
    const uint32_t largest = (header & (HALF_MAGNITUDE - RANGE_MASK)) << 16;

    return (struct series){largest - last * step, step};
}

static uint32_t series_bits(struct series series, uint32_t idx)
{
    return idx == 0 ? 0 : series.base + idx * series.step;
}

/* About the geometric mean of the magnitudes up to `limit`, without the zeros.  Both are bf16. */
static int32_t mean_magnitude(const float values[restrict BLOCK], int32_t limit)
{
    int32_t sum = 0, count = 0;

    for (size_t i = 0; i < BLOCK; i++) {
        const int32_t size = magnitude(values[i]) >> 16;
        const int32_t counted = size <= limit ? size : 0;

        sum += counted;
        count += counted > 0;
    }
    return count > 0 ? sum / count : limit;
}

/* The series reaches down to a typical one of the smaller values. */
static uint32_t choose_series(const float values[restrict BLOCK], int32_t largest)
{
    const int32_t bounded = largest < F32_TINY        ? F32_TINY
                            : largest < F32_SATURATED ? largest
                                                      : F32_SATURATED;
    const int32_t top = (((bounded + UINT16_MAX) >> 16) + RANGE_MASK) & ~RANGE_MASK;
    const int32_t bottom = mean_magnitude(values, mean_magnitude(values, top));
    const int32_t octaves = (top - bottom) / (OCTAVE >> 16);
    const int32_t range = octaves < 1 ? 1 : octaves < RANGE_MAX ? octaves : RANGE_MAX;

    return (uint32_t)(LOGARITHMIC_FLAG | top | range);
}

static void round_to_series(enum codec_kind kind, uint32_t header,
                            const float values[restrict BLOCK],
                            const uint32_t words[restrict BLOCK], uint8_t levels[restrict BLOCK])
{
    const struct series series = series_of(kind, header);
    const float inverse = 1 / (float)series.step;
    const int32_t last = top_level(kind) / 2;

    for (size_t i = 0; i < BLOCK; i++) {
        const int32_t size = magnitude(values[i]);
        const int32_t steps = (int32_t)((float)(size - (int32_t)series.base) * inverse);
        const int32_t bounded = steps < last ? steps : last - 1;
        const uint32_t below = bounded > 0 ? (uint32_t)bounded : 0;
        const float lower = float_of(series_bits(series, below));
        const float upper = float_of(series.base + (below + 1) * series.step);
        const uint32_t goes_up =
            float_of((uint32_t)size) - lower > dither_of(words[i]) * (upper - lower);

        levels[i] = (uint8_t)(2 * (below + goes_up) + (bits_of(values[i]) >> 31));
    }
}

/* ---------- one block ---------- */

/* Returns the scale as bf16. */
static uint32_t round_to_levels(const float values[restrict BLOCK],
                                const uint32_t words[restrict BLOCK], int32_t top,
                                uint8_t levels[restrict BLOCK])
{
    const float middle = (float)top / 2;
    int32_t largest = F32_TINY;

    for (size_t i = 0; i < BLOCK; i++)
        largest = magnitude(values[i]) > largest ? magnitude(values[i]) : largest;
    /* The scale is rounded up, so that no value is clipped. */
    const uint32_t scale = (bits_of(float_of((uint32_t)largest) / middle) + UINT16_MAX) >> 16;
    const float inverse = 1 / from_bf16(scale);

    for (size_t i = 0; i < BLOCK; i++) {
        const int32_t level = (int32_t)(values[i] * inverse + (middle + dither_of(words[i])));

        levels[i] = (uint8_t)(level < top ? level : top);
    }
    return scale;
}

static bool would_lose_small_values(enum codec_kind kind, const float values[restrict BLOCK],
                                    uint32_t scale)
{
    /* Both kinds of block gain alike from more bits, so the error of four bits always decides. */
    const float coarseness = (float)top_level(kind) / (float)top_level(CODEC_ROT4);
    const int32_t error = magnitude(error_per_scale * coarseness * from_bf16(scale));
    int32_t small = 0, tiny = 0;

    for (size_t i = 0; i < BLOCK; i++) {
        small += magnitude(values[i]) < error;
        tiny += magnitude(values[i]) < error - TINY_OCTAVES * OCTAVE;
    }
    return small >= SMALL_VALUES_MAX || tiny >= TINY_VALUES_MAX;
}

/* Returns the block's header. */
static uint32_t encode_levels(struct rotation rotation, const float values[restrict BLOCK],
                              uint8_t levels[restrict BLOCK])
{
    float limited[BLOCK], flipped[BLOCK], transformed[BLOCK];
    uint32_t words[BLOCK];
    int32_t smallest = F32_INF, largest = 0;

    for (size_t i = 0; i < BLOCK; i++) {
        const int32_t size = magnitude(values[i]);
        const uint32_t bits = sign16(values[i]) << 16 | saturate(values[i], F32_SATURATED);

        smallest = size < smallest ? size : smallest;
        largest = size > largest ? size : largest;
        limited[i] = float_of(size < F32_TINY ? 0 : bits);
    }
    if (largest >= F32_INF) {
        memset(levels, 0, BLOCK);
        return BF16_NAN;
    }
    draw_words(rotation.seed, rotation.first, words);
    if (smallest >= F32_TINY) {
        for (size_t i = 0; i < BLOCK; i++)
            flipped[i] = with_random_sign(limited[i], words[i]);
        transform(flipped, transformed);
        const uint32_t scale =
            round_to_levels(transformed, words, top_level(rotation.kind), levels);

        if (!would_lose_small_values(rotation.kind, limited, scale))
            return scale;
    }
    const uint32_t header = choose_series(limited, largest);

    round_to_series(rotation.kind, header, limited, words, levels);
    return header;
}

static void decode_levels(struct rotation rotation, uint32_t header,
                          const uint8_t levels[restrict BLOCK], float values[restrict BLOCK])
{
    const float scale = from_bf16(header), middle = (float)top_level(rotation.kind) / 2;
    float transformed[BLOCK], restored[BLOCK];
    uint32_t words[BLOCK];

    if (header & LOGARITHMIC_FLAG) {
        const struct series series = series_of(rotation.kind, header);

        for (size_t i = 0; i < BLOCK; i++)
            values[i] = float_of((uint32_t)levels[i] << 31 | series_bits(series, levels[i] >> 1U));
        return;
    }
    draw_words(rotation.seed, rotation.first, words);
    for (size_t i = 0; i < BLOCK; i++)
        transformed[i] = (float)levels[i] - (middle - 0.5F + dither_of(words[i]));
    transform_back(transformed, restored);
    for (size_t i = 0; i < BLOCK; i++) {
        const float value = with_random_sign(restored[i], words[i]) * (scale / BLOCK);

        values[i] = float_of(magnitude(value) < F32_TINY ? 0 : bits_of(value));
    }
}

/* Eight levels of six bits fill six bytes, the first in the low bits.  Within a little-endian word,
 * the gaps are closed between neighbours, then between pairs, and then between the halves. */
static const uint64_t even_levels = UINT64_C(0x003f003f003f003f);
static const uint64_t even_pairs = UINT64_C(0x00000fff00000fff), low_half = 0xffffff;

static void pack_six_bits(const uint8_t levels[restrict BLOCK], uint8_t packed[restrict BLOCK])
{
    for (size_t i = 0; i < BLOCK / 8; i++) {
        uint64_t word;

        memcpy(&word, levels + 8 * i, sizeof word);
        word = (word & even_levels) | (word >> 2 & even_levels << 6);
        word = (word & even_pairs) | (word >> 4 & even_pairs << 12);
        word = (word & low_half) | (word >> 8 & low_half << 24);
        memcpy(packed + 6 * i, &word, sizeof word);
    }
}

/* `block` starts with the scale.  Each word is read with the two bytes before its six, so that the
 * last one ends with the block. */
static void unpack_six_bits(const uint8_t *restrict block, uint8_t levels[restrict BLOCK])
{
    for (size_t i = 0; i < BLOCK / 8; i++) {
        uint64_t word;

        memcpy(&word, block + 6 * i, sizeof word);
        word >>= 8 * SCALE_LEN;
        word = (word & low_half) | (word << 8 & low_half << 32);
        word = (word & even_pairs) | (word << 4 & even_pairs << 16);
        word = (word & even_levels) | (word << 2 & even_levels << 8);
        memcpy(levels + 8 * i, &word, sizeof word);
    }
}

/* Writes the scale and the first `count` levels. */
VECTORISED static void encode_block(struct rotation rotation, const float values[restrict BLOCK],
                                    size_t count, uint8_t *restrict bytes)
{
    uint8_t levels[BLOCK];
    const uint16_t scale = (uint16_t)encode_levels(rotation, values, levels);
    const size_t pairs = (count + 1) / 2;

    assert(count <= BLOCK);
    memcpy(bytes, &scale, SCALE_LEN);
    if (rotation.kind == CODEC_ROT8) {
        memcpy(bytes + SCALE_LEN, levels, count);
        return;
    }
    if (rotation.kind == CODEC_ROT6) {
        uint8_t packed[BLOCK];

        pack_six_bits(levels, packed);
        memcpy(bytes + SCALE_LEN, packed, (3 * count + 3) / 4);
        return;
    }
    for (size_t i = 0; i < pairs; i++)
        bytes[SCALE_LEN + i] = (uint8_t)(levels[2 * i] | levels[2 * i + 1] << 4);
}

/* Reads and writes a whole block. */
VECTORISED static void decode_block(struct rotation rotation, const uint8_t *restrict bytes,
                                    float values[restrict BLOCK])
{
    const uint8_t *levels = bytes + SCALE_LEN;
    uint8_t unpacked[BLOCK];
    uint16_t scale;

    memcpy(&scale, bytes, SCALE_LEN);
    if (rotation.kind == CODEC_ROT4) {
        for (size_t i = 0; i < HALF_BLOCK; i++) {
            unpacked[2 * i] = levels[i] & 15;
            unpacked[2 * i + 1] = levels[i] >> 4;
        }
        levels = unpacked;
    } else if (rotation.kind == CODEC_ROT6) {
        unpack_six_bits(bytes, unpacked);
        levels = unpacked;
    }
    decode_levels(rotation, scale, levels, values);
}

/* ---------- vectors ---------- */

void rotated_encode(struct rotation rotation, const float *values, size_t count, uint8_t *bytes)
{
    const size_t block_len = codec_len((struct codec){rotation.kind, 0}, BLOCK);
    float padded[BLOCK] = {0}; /* the zeros make a short block logarithmic */

    assert(codec_is_rotated(rotation.kind));
    assert(rotation.first % BLOCK == 0 || count == 0);
    for (; count >= BLOCK; count -= BLOCK, values += BLOCK, bytes += block_len) {
        encode_block(rotation, values, BLOCK, bytes);
        rotation.first += BLOCK;
    }
    if (count == 0)
        return;
    memcpy(padded, values, count * sizeof *values);
    encode_block(rotation, padded, count, bytes);
}

void rotated_decode(struct rotation rotation, const uint8_t *bytes, float *values, size_t count)
{
    const struct codec codec = {rotation.kind, 0};
    const size_t block_len = codec_len(codec, BLOCK);
    uint8_t padded[SCALE_LEN + BLOCK] = {0};
    float last[BLOCK];

    assert(codec_is_rotated(rotation.kind));
    assert(rotation.first % BLOCK == 0 || count == 0);
    for (; count >= BLOCK; count -= BLOCK, values += BLOCK, bytes += block_len) {
        decode_block(rotation, bytes, values);
        rotation.first += BLOCK;
    }
    if (count == 0)
        return;
    memcpy(padded, bytes, codec_len(codec, count));
    decode_block(rotation, padded, last);
    memcpy(values, last, count * sizeof *values);
}
