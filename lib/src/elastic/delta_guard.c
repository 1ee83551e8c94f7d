/* SPDX-License-Identifier: MIT */
#include "delta_guard.h"

#include <math.h>

enum { FIRST_DELTAS = 4 /* show what is usual */ };

/* A parameter jumps if it moves by `jump_factor` times the usual peak, within these bounds.  The
 * lower is the size of a large weight.  The upper is far below what outliers.h rejects. */
static const float jump_factor = 8, limit_min = 1, limit_max = 1000, first_limit = 32;

/* For each delta.  That keeps up with a warm-up, but not with a divergence. */
static const float growth_max = 1.25f;

static void begin_delta(struct delta_guard *guard)
{
    const float ceiling = guard->deltas <= FIRST_DELTAS
                              ? first_limit
                              : growth_max * fmaxf(guard->usual, limit_min / jump_factor);

    guard->usual = fmaxf(guard->usual, fminf(guard->peak, ceiling));
    guard->peak = 0;
    guard->deltas++;
}

static float limit_of(const struct delta_guard *guard)
{
    if (guard->deltas <= FIRST_DELTAS)
        return first_limit;
    return fminf(fmaxf(jump_factor * guard->usual, limit_min), limit_max);
}

void delta_guard_screen(struct delta_guard *guard, const struct bucket *bucket, float *steps)
{
    if (guard->floats == 0)
        return;
    if (bucket->first == 0)
        begin_delta(guard);
    if (!outliers_measure(&(struct outliers){.floats = guard->floats}, bucket, steps, &guard->peak))
        guard->alarm = ALARM_NOT_FINITE;
    else if (guard->alarm == ALARM_NONE && guard->peak > limit_of(guard))
        guard->alarm = ALARM_JUMP;
    if (guard->alarm != ALARM_NONE)
        memset(steps, 0, bucket->count * sizeof *steps);
}
