/* SPDX-License-Identifier: MIT */
#include "rounds.h"

#include <cluster/collective/vectorised.h>

enum { TILE = 16 * CODEC_INT8_BLOCK }; /* floats that stay in the first cache through all passes */

struct scratch {
    float base[TILE], delta[TILE];
};

bool rounds_open(struct rounds *rounds)
{
    if (!rounds->agreed)
        rounds->agreed = block_new(rounds->buckets->floats * sizeof(float));
    return rounds->agreed;
}

void rounds_close(struct rounds *rounds)
{
    block_release(rounds->agreed);
    block_release(rounds->delta);
    *rounds = (struct rounds){.buckets = rounds->buckets};
}

bool rounds_choose_codec(struct rounds *rounds, enum codec_kind codec)
{
    if (rounds->delta && codec == rounds->codec)
        return true;
    assert(rounds->offered == 0);
    block_release(rounds->delta);
    rounds->delta = block_new(buckets_len(rounds->buckets, codec));
    rounds->codec = codec;
    return rounds->delta;
}

void rounds_discard(struct rounds *rounds)
{
    rounds->is_stale |= rounds->offered + rounds->unsent > 0;
    rounds->offered = rounds->unsent = 0;
    rounds->unsent_count = 0;
    rounds->offered_loss = rounds->unsent_loss = (struct loss){0, 0};
}

static float *agreed_of(const struct rounds *rounds, struct tile tile)
{
    return block_floats(rounds->agreed, 0) + tile.first;
}

static struct tile tile_at(struct tile whole, size_t offset)
{
    const size_t left = whole.count - offset;

    return (struct tile){whole.bucket, whole.first + offset, left < TILE ? left : TILE};
}

/* out = left + factor * right.  `out` may be either of them. */
VECTORISED static void add_scaled(float *out, const float *left, float factor, const float *right,
                                  size_t count)
{
    for (size_t i = 0; i < count; i++)
        out[i] = left[i] + factor * right[i];
}

/* The first term of the caller's weights.  `weight` is that of the offer in the scratch; 0: none.
 */
static const float *find_base(const struct rounds *rounds, struct tile tile, float weight,
                              struct scratch *scratch)
{
    const float *agreed = agreed_of(rounds, tile);

    if (weight == 0 && !rounds->buckets->has_narrow_tensors)
        return agreed;
    if (weight > 0)
        add_scaled(scratch->base, agreed, 1 / weight, scratch->delta, tile.count);
    else
        memcpy(scratch->base, agreed, tile.count * sizeof *agreed);
    buckets_round(rounds->buckets, tile, scratch->base);
    return scratch->base;
}

void rounds_start_bucket(struct rounds *rounds, size_t idx, const float *weights, bool keeps)
{
    const struct tile whole = buckets_whole(rounds->buckets, idx);
    struct scratch scratch;

    if (!keeps || !rounds->buckets->has_narrow_tensors) {
        memcpy(agreed_of(rounds, whole), weights, whole.count * sizeof *weights);
        return;
    }
    for (size_t offset = 0; offset < whole.count; offset += TILE) {
        const struct tile tile = tile_at(whole, offset);
        const float *base = find_base(rounds, tile, 0, &scratch), *own = weights + offset;
        float *agreed = agreed_of(rounds, tile);

        for (size_t i = 0; i < tile.count; i++)
            agreed[i] = own[i] == base[i] ? agreed[i] : own[i];
    }
}

/* Leaves the decoded offer in the scratch, and in `unsent` what the codec has rounded off. */
static void encode_offer(struct rounds *rounds, struct tile tile, float weight, float *unsent,
                         struct scratch *scratch)
{
    for (size_t i = 0; i < tile.count; i++)
        scratch->delta[i] = weight * unsent[i];
    tile_encode(tile, rounds->codec, scratch->delta, rounds->delta->bytes);
    tile_decode(tile, rounds->codec, rounds->delta->bytes, scratch->delta);
    add_scaled(unsent, unsent, -1 / weight, scratch->delta, tile.count);
}

static bool merge_tile(struct rounds *rounds, const struct merge *merge, struct tile tile,
                       float *weights)
{
    const bool has_unsent = rounds->unsent > 0, offers = merge->weight > 0;
    const float before = rounds->offered > 0 ? rounds->weight : 0;
    const float after = offers || merge->settles ? merge->weight : before;
    float *agreed = agreed_of(rounds, tile);
    struct scratch scratch;

    assert(weights || !has_unsent);
    assert(!offers || (has_unsent && (rounds->offered == 0 || merge->settles)));
    if (weights && before > 0)
        tile_decode(tile, rounds->codec, rounds->delta->bytes, scratch.delta);
    if (has_unsent)
        add_scaled(weights, weights, -1, find_base(rounds, tile, before, &scratch), tile.count);
    if (merge->total) {
        tile_decode(tile, merge->codec, merge->total, scratch.base);
        add_scaled(agreed, agreed, merge->scale, scratch.base, tile.count);
    }
    if (offers)
        encode_offer(rounds, tile, merge->weight, weights, &scratch);
    if (has_unsent)
        add_scaled(weights, find_base(rounds, tile, after, &scratch), 1, weights, tile.count);
    else if (weights)
        memcpy(weights, find_base(rounds, tile, after, &scratch), tile.count * sizeof *weights);
    return !offers || floats_are_finite(scratch.delta, tile.count);
}

bool rounds_merge_bucket(struct rounds *rounds, const struct merge *merge, size_t idx,
                         float *weights)
{
    const struct tile whole = buckets_whole(rounds->buckets, idx);
    bool is_finite = true;

    for (size_t offset = 0; offset < whole.count; offset += TILE)
        is_finite &=
            merge_tile(rounds, merge, tile_at(whole, offset), weights ? weights + offset : NULL);
    return is_finite;
}

void rounds_end_merge(struct rounds *rounds, const struct merge *merge)
{
    if (merge->settles)
        rounds->offered = 0;
    if (merge->weight > 0) {
        rounds->weight = merge->weight;
        rounds->offered = rounds->unsent;
        rounds->offered_loss = rounds->unsent_loss;
        rounds->unsent = 0;
        rounds->unsent_count = 0;
        rounds->unsent_loss = (struct loss){0, 0};
    }
}
