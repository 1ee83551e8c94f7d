/* SPDX-License-Identifier: MIT */
#include "rounds.h"

#include "step.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum { VECTORS = 4, TILE = 4096 /* floats of each that stay in cache through all passes */ };

bool rounds_open(struct rounds *rounds)
{
    if (!rounds->agreed)
        rounds->agreed = calloc(VECTORS * rounds->floats, sizeof(float));
    if (!rounds->agreed)
        return false;
    rounds->base = rounds->agreed + rounds->floats;
    rounds->delta = rounds->base + rounds->floats;
    rounds->weights = rounds->delta + rounds->floats;
    return true;
}

void rounds_close(struct rounds *rounds)
{
    free(rounds->agreed);
    *rounds = (struct rounds){.floats = rounds->floats};
}

void rounds_start(struct rounds *rounds, const float *agreed)
{
    memcpy(rounds->agreed, agreed, rounds->floats * sizeof *agreed);
    memcpy(rounds->base, agreed, rounds->floats * sizeof *agreed);
    rounds_discard(rounds);
    rounds->is_stale = agreed != rounds->weights;
}

void rounds_add(struct rounds *rounds, const float *total, float scale)
{
    element_add_scaled(rounds->agreed, scale, total, rounds->floats);
    rounds->is_stale = true;
}

void rounds_discard(struct rounds *rounds)
{
    rounds->is_stale |= rounds->offered + rounds->unsent > 0;
    rounds->offered = rounds->unsent = 0;
    rounds->unsent_count = 0;
    rounds->offered_loss = rounds->unsent_loss = (struct loss){0, 0};
}

bool rounds_can_merge(const struct rounds *rounds)
{
    return rounds->is_stale && rounds->offered == 0;
}

static bool update_tile(struct rounds *rounds, size_t first, size_t count, float scale)
{
    const float *restrict agreed = rounds->agreed + first;
    float *restrict weights = rounds->weights + first, *restrict base = rounds->base + first;
    float *restrict delta = rounds->delta + first;

    for (size_t i = 0; scale > 0 && i < count; i++)
        delta[i] = scale * (weights[i] - base[i]);
    if (rounds->is_stale && rounds->unsent == 0)
        memcpy(weights, agreed, count * sizeof *weights);
    for (size_t i = 0; rounds->is_stale && rounds->unsent > 0 && i < count; i++)
        weights[i] = agreed[i] + (weights[i] - base[i]);
    memcpy(base, scale > 0 ? weights : agreed, count * sizeof *base);
    return scale <= 0 || floats_are_finite(delta, count);
}

bool rounds_update(struct rounds *rounds, float scale)
{
    bool is_finite = true;

    assert(rounds->offered == 0);
    assert(scale > 0 ? rounds->unsent > 0 : rounds->is_stale);
    for (size_t first = 0; first < rounds->floats; first += TILE) {
        const size_t left = rounds->floats - first;

        is_finite &= update_tile(rounds, first, left < TILE ? left : TILE, scale);
    }
    rounds->is_stale = false;
    if (scale > 0) {
        rounds->offered = rounds->unsent;
        rounds->offered_loss = rounds->unsent_loss;
        rounds->unsent = 0;
        rounds->unsent_count = 0;
        rounds->unsent_loss = (struct loss){0, 0};
    }
    return is_finite;
}
