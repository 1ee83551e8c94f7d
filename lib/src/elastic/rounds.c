/* SPDX-License-Identifier: MIT */
#include "rounds.h"

#include <cluster/collective/vectorised.h>

enum { TILE = 16 * CODEC_INT8_BLOCK }; /* floats that stay in the first cache through all passes */

struct scratch {
    float base[TILE], delta[TILE];
};

static const struct total nothing = {.bytes = NULL};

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
    block_release(rounds->residual);
    merge_rule_fini(&rounds->rule);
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

bool rounds_plan_rule(struct rounds *rounds, double members, double round_ns)
{
    if (!merge_rule_plan(&rounds->rule, rounds->buckets, rounds->unsent_steps, members, round_ns))
        return false;
    if (rounds->residual || rounds->rule.equalizer.strip == 0 || rounds->codec == CODEC_F32)
        return true;
    rounds->residual = block_new(buckets_len(rounds->buckets, CODEC_INT8));
    return rounds->residual;
}

void rounds_discard(struct rounds *rounds)
{
    block_release(rounds->residual);
    rounds->residual = NULL;
    rounds->is_stale |= rounds->offered + rounds->unsent > 0;
    rounds->offered = rounds->unsent = 0;
    rounds->taken = rounds->previewed = 0;
    rounds->unsent_count = rounds->unsent_steps = 0;
    rounds->offered_loss = rounds->unsent_loss = (struct loss){0, 0};
}

bool rounds_has_own_steps(const struct rounds *rounds)
{
    return rounds->unsent > 0 || (rounds->offered > 0 && rounds->taken < rounds->buckets->count);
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

/* The first term of the caller's weights.  Leaves what is pending in the scratch, decoded. */
static const float *find_base(const struct rounds *rounds, struct tile tile, struct total pending,
                              struct scratch *scratch)
{
    const float *agreed = agreed_of(rounds, tile);

    if (!pending.bytes && !rounds->buckets->has_narrow_tensors)
        return agreed;
    if (pending.bytes) {
        tile_decode(tile, pending.codec, pending.bytes, scratch->delta);
        add_scaled(scratch->base, agreed, pending.scale, scratch->delta, tile.count);
    } else {
        memcpy(scratch->base, agreed, tile.count * sizeof *agreed);
    }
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
        const float *base = find_base(rounds, tile, nothing, &scratch), *own = weights + offset;
        float *agreed = agreed_of(rounds, tile);

        for (size_t i = 0; i < tile.count; i++)
            agreed[i] = own[i] == base[i] ? agreed[i] : own[i];
    }
}

/* ---------- merges ---------- */

/* Those buckets of the present offer that stay pending through the merge. */
static size_t kept_buckets(const struct rounds *rounds, const struct merge *merge)
{
    return merge->settles ? 0 : rounds->taken;
}

static size_t taken_after(const struct rounds *rounds, const struct merge *merge)
{
    return merge->takes > kept_buckets(rounds, merge) ? merge->takes : kept_buckets(rounds, merge);
}

static size_t previewed_after(const struct rounds *rounds, const struct merge *merge)
{
    if (merge->total.bytes)
        return 0;
    return merge->previews > rounds->previewed ? merge->previews : rounds->previewed;
}

static bool takes(const struct rounds *rounds, const struct merge *merge, size_t idx)
{
    return idx >= kept_buckets(rounds, merge) && idx < merge->takes;
}

static struct total pending_before(const struct rounds *rounds, size_t idx)
{
    if (idx < rounds->previewed)
        return rounds->preview;
    if (idx >= rounds->taken)
        return nothing;
    return (struct total){rounds->delta->bytes, rounds->codec, 1 / rounds->weight};
}

static float weight_after(const struct rounds *rounds, const struct merge *merge)
{
    return merge->weight > 0 ? merge->weight : rounds->weight;
}

static struct total pending_after(const struct rounds *rounds, const struct merge *merge,
                                  size_t idx)
{
    if (idx < previewed_after(rounds, merge))
        return rounds->preview;
    if (idx >= taken_after(rounds, merge))
        return nothing;
    return (struct total){rounds->delta->bytes, rounds->codec, 1 / weight_after(rounds, merge)};
}

/* A preview of the same total has left the weights as they should be.  But without further steps
 * they are to equal the agreed ones, and so lose what the codec has rounded off. */
bool rounds_needs_weights(const struct rounds *rounds, const struct merge *merge, size_t idx)
{
    if (rounds->is_stale || takes(rounds, merge, idx))
        return true;
    if (!merge->total.bytes)
        return idx >= rounds->previewed && idx < merge->previews;
    return pending_before(rounds, idx).bytes != merge->total.bytes || rounds->unsent == 0;
}

/* Leaves only the member's own steps in `weights`, and adds the total to the agreed weights. */
static void split_tile(struct rounds *rounds, struct tile tile, struct total pending,
                       struct total total, float *weights)
{
    float *agreed = agreed_of(rounds, tile);
    struct scratch scratch;

    if (weights && rounds_has_own_steps(rounds))
        add_scaled(weights, weights, -1, find_base(rounds, tile, pending, &scratch), tile.count);
    if (!total.bytes)
        return;
    tile_decode(tile, total.codec, total.bytes, scratch.delta);
    add_scaled(agreed, agreed, total.scale, scratch.delta, tile.count);
}

/* With a `weight`, the own steps become what is pending, apart from what the codec rounds off.
 * false: they are not finite. */
static bool join_tile(struct rounds *rounds, struct tile tile, struct total pending, float weight,
                      float *weights)
{
    uint8_t *residual = weight > 0 && rounds->residual ? rounds->residual->bytes : NULL;
    struct scratch scratch;

    if (residual) {
        tile_decode(tile, CODEC_INT8, residual, scratch.delta);
        add_scaled(weights, weights, 1, scratch.delta, tile.count);
    }
    for (size_t i = 0; weight > 0 && i < tile.count; i++)
        scratch.delta[i] = weight * weights[i];
    if (weight > 0)
        tile_encode(tile, rounds->codec, scratch.delta, rounds->delta->bytes);
    const float *base = find_base(rounds, tile, pending, &scratch);

    if (weight > 0)
        add_scaled(weights, weights, -pending.scale, scratch.delta, tile.count);
    if (residual)
        tile_encode(tile, CODEC_INT8, weights, residual);
    if (!residual && rounds_has_own_steps(rounds))
        add_scaled(weights, base, 1, weights, tile.count);
    else
        memcpy(weights, base, tile.count * sizeof *weights);
    return weight == 0 || floats_are_finite(scratch.delta, tile.count);
}

bool rounds_merge_bucket(struct rounds *rounds, const struct merge *merge, size_t idx,
                         float *weights)
{
    const struct tile whole = buckets_whole(rounds->buckets, idx);
    const struct total before = pending_before(rounds, idx);
    const struct total after = pending_after(rounds, merge, idx);
    const float weight = takes(rounds, merge, idx) ? weight_after(rounds, merge) : 0;
    bool is_finite = true;

    assert(weight == 0 || (weights && rounds_has_own_steps(rounds)));
    assert(merge->weight == 0 || rounds->offered == 0 || merge->settles);
    assert(!merge->settles || rounds->taken == rounds->buckets->count);
    assert(!merge->total.bytes || merge->settles || rounds->previewed == 0);
    assert(merge->previews <= rounds->taken);
    for (size_t offset = 0; offset < whole.count; offset += TILE) {
        split_tile(rounds, tile_at(whole, offset), before, merge->total,
                   weights ? weights + offset : NULL);
    }
    if (weight > 0) {
        delta_guard_screen(&rounds->guard, whole.bucket, weights);
        merge_rule_apply(&rounds->rule, rounds->buckets, idx, weights);
    }
    for (size_t offset = 0; weights && offset < whole.count; offset += TILE)
        is_finite &= join_tile(rounds, tile_at(whole, offset), after, weight, weights + offset);
    return is_finite;
}

void rounds_end_merge(struct rounds *rounds, const struct merge *merge)
{
    rounds->taken = taken_after(rounds, merge);
    rounds->previewed = previewed_after(rounds, merge);
    if (merge->settles)
        rounds->offered = 0;
    if (merge->weight > 0) {
        rounds->weight = merge->weight;
        rounds->offered = rounds->unsent;
        rounds->offered_loss = rounds->unsent_loss;
        rounds->unsent = 0;
        rounds->unsent_count = rounds->unsent_steps = 0;
        rounds->unsent_loss = (struct loss){0, 0};
    }
}
