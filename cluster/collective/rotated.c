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
 * The transform also spreads the error over the block.  Adam would turn that noise into full steps
 * wherever the true gradient is zero, as in unused rows of an embedding or under a pruning mask.
 * So a block that has a zero is *plain*: it is not transformed, and is rounded up or down at random
 * to levels that include zero.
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
    PLAIN_FLAG = HALF_SIGN,           /* in a block's scale */
    F32_SATURATED = (127 + 110) << 23 /* so that the transform cannot overflow */
};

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

/* ---------- one block ---------- */

/* A plain block leaves the last level unused, so that its middle level is a whole number. */
static int32_t top_level(enum codec_kind kind, bool is_plain)
{
    return (kind == CODEC_ROT4 ? 15 : UINT8_MAX) - is_plain;
}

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

/* Returns the scale, with its flag. */
static uint32_t encode_levels(struct rotation rotation, const float values[restrict BLOCK],
                              uint8_t levels[restrict BLOCK])
{
    float limited[BLOCK], transformed[BLOCK];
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
    if (smallest < F32_TINY)
        return PLAIN_FLAG | round_to_levels(limited, words, top_level(rotation.kind, true), levels);
    for (size_t i = 0; i < BLOCK; i++)
        limited[i] = with_random_sign(limited[i], words[i]);
    transform(limited, transformed);
    return round_to_levels(transformed, words, top_level(rotation.kind, false), levels);
}

static void decode_levels(struct rotation rotation, uint32_t flagged_scale,
                          const uint8_t levels[restrict BLOCK], float values[restrict BLOCK])
{
    const bool is_plain = flagged_scale & PLAIN_FLAG;
    const float scale = from_bf16(flagged_scale & HALF_MAGNITUDE);
    const float middle = (float)top_level(rotation.kind, is_plain) / 2;
    float transformed[BLOCK], restored[BLOCK];
    uint32_t words[BLOCK];

    if (is_plain) {
        for (size_t i = 0; i < BLOCK; i++)
            values[i] = ((float)levels[i] - middle) * scale;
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
    }
    decode_levels(rotation, scale, levels, values);
}

/* ---------- vectors ---------- */

void rotated_encode(struct rotation rotation, const float *values, size_t count, uint8_t *bytes)
{
    const size_t block_len = codec_len((struct codec){rotation.kind, 0}, BLOCK);
    float padded[BLOCK] = {0}; /* the zeros make a short block plain */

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
