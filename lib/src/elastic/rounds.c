/* SPDX-License-Identifier: MIT */
#include "rounds.h"

#include <cluster/collective/vectorised.h>

bool rounds_open(struct rounds *rounds)
{
    if (!rounds->agreed)
        rounds->agreed = block_new(rounds->buckets->floats * sizeof(float));
    if (!rounds->scratch)
        rounds->scratch = block_new(2 * rounds->buckets->largest * sizeof(float));
    return rounds->agreed && rounds->scratch;
}

void rounds_close(struct rounds *rounds)
{
    block_release(rounds->agreed);
    block_release(rounds->scratch);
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

static float *agreed_of(const struct rounds *rounds, size_t idx)
{
    return block_floats(rounds->agreed, 0) + rounds->buckets->list[idx].first;
}

static float *scratch_of(const struct rounds *rounds, size_t number)
{
    return block_floats(rounds->scratch, 0) + number * rounds->buckets->largest;
}

/* out = left + factor * right.  `out` may be either of them. */
VECTORISED static void add_scaled(float *out, const float *left, float factor, const float *right,
                                  size_t count)
{
    for (size_t i = 0; i < count; i++)
        out[i] = left[i] + factor * right[i];
}

/* The first term of the caller's weights.  `delta` is NULL if there is no offer. */
static const float *find_base(const struct rounds *rounds, size_t idx, const float *delta,
                              float weight)
{
    const size_t count = rounds->buckets->list[idx].count;
    const float *agreed = agreed_of(rounds, idx);
    float *base = scratch_of(rounds, 0);

    if (!delta && !rounds->buckets->has_narrow_tensors)
        return agreed;
    if (delta)
        add_scaled(base, agreed, 1 / weight, delta, count);
    else
        memcpy(base, agreed, count * sizeof *base);
    buckets_round(rounds->buckets, idx, base);
    return base;
}

void rounds_start_bucket(struct rounds *rounds, size_t idx, const float *weights, bool keeps)
{
    const size_t count = rounds->buckets->list[idx].count;
    float *agreed = agreed_of(rounds, idx);

    if (!keeps || !rounds->buckets->has_narrow_tensors) {
        memcpy(agreed, weights, count * sizeof *agreed);
        return;
    }
    const float *base = find_base(rounds, idx, NULL, 0);

    for (size_t i = 0; i < count; i++)
        agreed[i] = weights[i] == base[i] ? agreed[i] : weights[i];
}

static const float *decode_offer(const struct rounds *rounds, size_t idx)
{
    buckets_decode(rounds->buckets, idx, rounds->codec, rounds->delta->bytes,
                   scratch_of(rounds, 1));
    return scratch_of(rounds, 1);
}

/* Leaves in `unsent` what the codec has rounded off. */
static const float *encode_offer(struct rounds *rounds, size_t idx, float weight, float *unsent)
{
    const size_t count = rounds->buckets->list[idx].count;
    float *scaled = scratch_of(rounds, 0);

    for (size_t i = 0; i < count; i++)
        scaled[i] = weight * unsent[i];
    buckets_encode(rounds->buckets, idx, rounds->codec, scaled, rounds->delta->bytes);
    const float *delta = decode_offer(rounds, idx);

    add_scaled(unsent, unsent, -1 / weight, delta, count);
    return delta;
}

bool rounds_merge_bucket(struct rounds *rounds, const struct merge *merge, size_t idx,
                         float *weights)
{
    const size_t count = rounds->buckets->list[idx].count;
    const bool has_unsent = rounds->unsent > 0, offers = merge->weight > 0;
    const bool needs_offer = rounds->offered > 0 && weights && (has_unsent || !merge->settles);
    const float *delta = needs_offer ? decode_offer(rounds, idx) : NULL;
    float *agreed = agreed_of(rounds, idx);

    assert(weights || !has_unsent);
    assert(!offers || (has_unsent && (rounds->offered == 0 || merge->settles)));
    if (has_unsent)
        add_scaled(weights, weights, -1, find_base(rounds, idx, delta, rounds->weight), count);
    if (merge->total) {
        buckets_decode(rounds->buckets, idx, merge->codec, merge->total, scratch_of(rounds, 0));
        add_scaled(agreed, agreed, merge->scale, scratch_of(rounds, 0), count);
    }
    if (!weights)
        return true;
    if (offers)
        delta = encode_offer(rounds, idx, merge->weight, weights);
    else if (merge->settles)
        delta = NULL;
    const float *base = find_base(rounds, idx, delta, offers ? merge->weight : rounds->weight);

    if (has_unsent)
        add_scaled(weights, base, 1, weights, count);
    else
        memcpy(weights, base, count * sizeof *weights);
    return !offers || floats_are_finite(delta, count);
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
