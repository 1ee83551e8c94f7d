/* SPDX-License-Identifier: MIT */
#include "buckets.h"

#include "contribution.h"

#include <cluster/collective/encoding.h>
#include <cluster/collective/half.h>
#include <cluster/collective/rotated.h>
#include <cluster/collective/vectorised.h>

#include <stdlib.h>

enum { ROUND_TURNS = 16, FINE_TURNS = 64, TURN_FLOATS_MIN = 1 << 14 };

static size_t limit_for_turns(size_t floats, size_t bucket_floats, size_t turns)
{
    size_t limit = TURN_FLOATS_MIN;

    while (limit * turns < floats)
        limit *= 2;
    return limit < bucket_floats ? limit : bucket_floats;
}

size_t buckets_limit_in_rounds(size_t floats, size_t bucket_floats)
{
    return limit_for_turns(floats, bucket_floats, ROUND_TURNS);
}

static size_t end_of(const struct gradwire_tensor *tensor)
{
    return tensor->first + tensor->rows * tensor->columns;
}

/* Ends the open bucket, unless it is empty.  Without a list it only counts. */
static void cut_at(struct buckets *buckets, size_t *open, size_t end)
{
    if (end == *open)
        return;
    if (buckets->list)
        buckets->list[buckets->count] = (struct bucket){.first = *open, .count = end - *open};
    buckets->count++;
    *open = end;
}

/* Whether fine buckets must start a new one with this tensor. */
static bool needs_own_start(const struct buckets *buckets, size_t open,
                            const struct gradwire_tensor *tensor)
{
    return open < buckets->parameters &&
           (tensor->first == buckets->parameters || (tensor->first - open) % ROTATED_BLOCK != 0);
}

static void cut(struct buckets *buckets, size_t limit)
{
    const struct gradwire_tensor unlisted[] = {{.rows = buckets->parameters, .columns = 1},
                                               {.first = buckets->parameters,
                                                .rows = buckets->floats - buckets->parameters,
                                                .columns = 1}};
    const struct gradwire_tensor *tensors = buckets->tensors ? buckets->tensors : unlisted;
    const size_t count = buckets->tensors ? buckets->tensors_count : 2;
    bool was_large = false;
    size_t open = 0;

    buckets->count = 0;
    for (const struct gradwire_tensor *at = tensors; at < tensors + count; at++) {
        if (was_large || end_of(at) - open > limit || needs_own_start(buckets, open, at))
            cut_at(buckets, &open, at->first);
        was_large = at->rows * at->columns > limit;
        const size_t rows = was_large && at->columns < limit ? limit / at->columns : 1;

        for (size_t row = rows; was_large && row < at->rows; row += rows)
            cut_at(buckets, &open, at->first + row * at->columns);
    }
    cut_at(buckets, &open, buckets->floats);
}

/* So that the exact buckets behind the compressed ones can be added in place. */
static size_t aligned(size_t len)
{
    return (len + sizeof(float) - 1) / sizeof(float) * sizeof(float);
}

static void index_buckets(struct buckets *buckets)
{
    size_t tensor = 0;

    buckets->list[buckets->count].first = buckets->floats;
    for (struct bucket *at = buckets->list; at < buckets->list + buckets->count; at++) {
        while (tensor < buckets->tensors_count && end_of(&buckets->tensors[tensor]) <= at->first)
            tensor++;
        at->tensor = tensor;
        const bool has_parameters = at->first < buckets->parameters;

        buckets->parameter_count += has_parameters;
        for (enum codec_kind kind = 0; (int)kind < CODEC_LIMIT; kind++) {
            const bool stays_exact = codec_is_rotated(kind) && !has_parameters;
            const struct codec codec = {stays_exact ? CODEC_F32 : kind, 0};

            if (codec_is_dense(kind))
                at[1].offsets[kind] = at->offsets[kind] + codec_len(codec, at->count);
            else if (codec_is_rotated(kind))
                at[1].offsets[kind] = at->offsets[kind] + aligned(codec_len(codec, at->count));
        }
        buckets->largest = at->count > buckets->largest ? at->count : buckets->largest;
        buckets->hash = hash_mix(buckets->hash, at->first);
    }
}

static bool cut_and_index(struct buckets *buckets, const struct gradwire_tensor *tensors,
                          size_t tensors_count, size_t bucket_floats)
{
    buckets->usual_len = bucket_floats * sizeof(float);
    buckets->tensors_count = tensors_count;
    if (tensors_count > 0 && !(buckets->tensors = calloc(tensors_count, sizeof *tensors)))
        return false;
    for (size_t i = 0; i < tensors_count; i++) {
        buckets->tensors[i] = tensors[i];
        buckets->hash = hash_mix(hash_mix(buckets->hash, tensors[i].rows), tensors[i].columns);
        buckets->hash = hash_mix(buckets->hash, tensors[i].uses_mean);
        if (tensors[i].dtype == GRADWIRE_F32)
            continue;
        buckets->has_narrow_tensors = true;
        buckets->hash = hash_mix(hash_mix(buckets->hash, tensors[i].first), tensors[i].dtype);
    }
    cut(buckets, bucket_floats);
    buckets->list = calloc(buckets->count + 1, sizeof *buckets->list);
    if (!buckets->list)
        return false;
    cut(buckets, bucket_floats);
    index_buckets(buckets);
    return true;
}

bool buckets_open(struct buckets *buckets, size_t floats, const struct gradwire_tensor *tensors,
                  size_t tensors_count, size_t bucket_floats)
{
    *buckets = (struct buckets){.floats = floats, .full_len = bucket_floats * sizeof(float)};
    return cut_and_index(buckets, tensors, tensors_count, bucket_floats);
}

/* The start of the first tensor that has other floats than parameters. */
static size_t end_of_parameters(const struct buckets *buckets, size_t parameters)
{
    if (!buckets->tensors)
        return parameters;
    for (size_t i = 0; i < buckets->tensors_count; i++)
        if (end_of(&buckets->tensors[i]) > parameters)
            return buckets->tensors[i].first;
    return buckets->floats;
}

bool buckets_open_fine(struct buckets *buckets, const struct buckets *usual, size_t parameters,
                       bool is_reversed)
{
    const size_t limit =
        limit_for_turns(usual->floats, usual->usual_len / sizeof(float), FINE_TURNS);

    *buckets = (struct buckets){.floats = usual->floats,
                                .parameters = end_of_parameters(usual, parameters),
                                .full_len = usual->full_len,
                                .is_reversed = is_reversed};
    return cut_and_index(buckets, usual->tensors, usual->tensors_count, limit);
}

void buckets_close(struct buckets *buckets)
{
    free(buckets->list);
    free(buckets->tensors);
    *buckets = (struct buckets){.floats = 0};
}

size_t buckets_in_turn(const struct buckets *buckets, size_t turn)
{
    const bool is_reversed = buckets->is_reversed && turn < buckets->parameter_count;

    return is_reversed ? buckets->parameter_count - 1 - turn : turn;
}

size_t buckets_len(const struct buckets *buckets, enum codec_kind codec)
{
    assert(!codec_is_sparse(codec));
    return buckets->list[buckets->count].offsets[codec];
}

struct tile buckets_whole(const struct buckets *buckets, size_t idx)
{
    return (struct tile){&buckets->list[idx], buckets->list[idx].first, buckets->list[idx].count};
}

static size_t offset_of(struct tile tile, enum codec_kind codec)
{
    const size_t before = tile.first - tile.bucket->first;

    assert(before % CODEC_INT8_BLOCK == 0);
    assert(before + tile.count <= tile.bucket->count);
    return tile.bucket->offsets[codec] + codec_len((struct codec){codec, 0}, before);
}

void tile_encode(struct tile tile, enum codec_kind codec, const float *values, uint8_t *vector)
{
    codec_encode((struct codec){codec, 0}, values, NULL, tile.count,
                 vector + offset_of(tile, codec));
}

void tile_decode(struct tile tile, enum codec_kind codec, const uint8_t *vector, float *values)
{
    const struct codec dense = {codec, 0};
    const bool is_valid = codec_decode(dense, vector + offset_of(tile, codec),
                                       codec_len(dense, tile.count), values, tile.count);

    assert(is_valid); /* any bytes of the right length are */
}

/* The part of a tensor that lies in the tile, counted from the tile's start.  It may be empty. */
static struct vector_range part_of(struct tile tile, const struct gradwire_tensor *tensor)
{
    const size_t tile_end = tile.first + tile.count;
    const size_t first = tensor->first > tile.first ? tensor->first : tile.first;
    const size_t end = end_of(tensor) < tile_end ? end_of(tensor) : tile_end;

    return (struct vector_range){first - tile.first, end > first ? end - first : 0};
}

static bool starts_before_end(const struct buckets *buckets, struct tile tile, size_t tensor)
{
    return tensor < buckets->tensors_count &&
           buckets->tensors[tensor].first < tile.first + tile.count;
}

bool buckets_next_matrix(const struct buckets *buckets, size_t idx, struct matrix_part *part)
{
    const struct tile whole = buckets_whole(buckets, idx);
    size_t i = part->tensor ? (size_t)(part->tensor - buckets->tensors) + 1 : whole.bucket->tensor;

    for (; starts_before_end(buckets, whole, i); i++) {
        const struct gradwire_tensor *tensor = &buckets->tensors[i];
        const struct vector_range range = part_of(whole, tensor);

        if (tensor->uses_mean || tensor->columns < 2 || range.count <= tensor->columns)
            continue;
        *part = (struct matrix_part){tensor, range.first, range.count / tensor->columns};
        return true;
    }
    return false;
}

void buckets_clear_gaps(const struct buckets *buckets, size_t idx, float *values)
{
    const struct tile whole = buckets_whole(buckets, idx);
    size_t covered = 0;

    if (!buckets->tensors)
        return;
    for (size_t i = whole.bucket->tensor; starts_before_end(buckets, whole, i); i++) {
        const struct vector_range part = part_of(whole, &buckets->tensors[i]);

        memset(values + covered, 0, (part.first - covered) * sizeof *values);
        covered = part.first + part.count;
    }
    memset(values + covered, 0, (whole.count - covered) * sizeof *values);
}

VECTORISED static void round_to(enum gradwire_dtype dtype, float *values, size_t count)
{
    for (size_t i = 0; dtype == GRADWIRE_BF16 && i < count; i++)
        values[i] = from_bf16(to_bf16(values[i]));
    for (size_t i = 0; dtype == GRADWIRE_F16 && i < count; i++)
        values[i] = from_f16(to_f16(values[i]));
}

void buckets_round(const struct buckets *buckets, struct tile tile, float *values)
{
    if (!buckets->has_narrow_tensors)
        return;
    for (size_t i = tile.bucket->tensor; starts_before_end(buckets, tile, i); i++) {
        const struct vector_range part = part_of(tile, &buckets->tensors[i]);

        round_to(buckets->tensors[i].dtype, values + part.first, part.count);
    }
}

/* On the bits, so that the loop vectorizes. */
VECTORISED bool floats_are_finite(const float *values, size_t count)
{
    uint32_t is_special = 0;

    for (size_t i = 0; i < count; i++)
        is_special |= magnitude(values[i]) >= F32_INF;
    return !is_special;
}

/* Independent lanes, so that the loop vectorizes.  Each step is invertible. */
VECTORISED uint64_t floats_hash(const float *values, size_t count)
{
    enum { LANES = 64 };
    const uint32_t odd = 0x9e3779b1;
    uint32_t lanes[LANES] = {0};
    uint64_t hash = count;

    for (; count >= LANES; count -= LANES, values += LANES) {
        for (size_t i = 0; i < LANES; i++) {
            const uint32_t mixed = (lanes[i] ^ bits_of(values[i])) * odd;

            lanes[i] = mixed ^ mixed >> 15;
        }
    }
    for (size_t i = 0; i < LANES; i++)
        hash = hash_mix(hash, (uint64_t)lanes[i] << 32 | (i < count ? bits_of(values[i]) : 0));
    return hash;
}
