/* SPDX-License-Identifier: MIT */
#include "merge_rule.h"

#include <assert.h>
#include <math.h>
#include <stdlib.h>

static const double round_share = 0.04, assumed_ns_per_flop = 0.03;

/* Equalizing also strengthens noise, which harms LoRA at a high rate.  So a delta is equalized
 * wholly only in a short round, and if the mean of many members removes most of that noise. */
static const double blend_of_few = 0.5, many_members = 8, undamped_steps = 8;

/* In still longer rounds the plain mean is as good or better, so the rule fades out. */
static const double fade_from_steps = 16, fade_to_steps = 32;

/* The time that is measured includes that of encoding, which is like so many operations. */
static const double codec_flops_per_float = 96;

static double flops_of(const struct buckets *buckets, size_t idx, uint32_t strip)
{
    struct matrix_part part = {.tensor = NULL};
    double flops = 0;

    while (buckets_next_matrix(buckets, idx, &part))
        flops += equalize_flops(strip, part.rows, part.tensor->columns);
    return flops;
}

static double total_flops(const struct buckets *buckets, uint32_t strip)
{
    double flops = 0;

    for (size_t idx = 0; idx < buckets->count; idx++)
        flops += flops_of(buckets, idx, strip);
    return flops;
}

static void update_speed(struct merge_rule *rule)
{
    const double before = rule->ns_per_flop > 0 ? rule->ns_per_flop : assumed_ns_per_flop;

    /* A pause of the process must neither end the rule at once, nor for good. */
    if (rule->flops > 0 && rule->spent_ns > 0)
        rule->ns_per_flop = (3 * before + fmin(rule->spent_ns / rule->flops, 4 * before)) / 4;
    else
        rule->ns_per_flop = fmin(before, (7 * before + assumed_ns_per_flop) / 8);
    rule->flops = rule->spent_ns = 0;
}

static double blend_of(uint32_t steps, double members)
{
    const double of_group = fmin(fmax(members / many_members, blend_of_few), 1);
    const double fade = (fade_to_steps - steps) / (fade_to_steps - fade_from_steps);

    return of_group * fmin(undamped_steps / steps, 1) * fmax(fmin(fade, 1), 0);
}

bool merge_rule_plan(struct merge_rule *rule, const struct buckets *buckets, uint32_t steps,
                     double members, double round_ns)
{
    struct equalizer *equalizer = &rule->equalizer;
    uint32_t strip = EQUALIZE_STRIP_MAX;

    assert(steps > 0);
    const double blend = blend_of(steps, members);

    update_speed(rule);
    while (strip >= EQUALIZE_STRIP_MIN &&
           total_flops(buckets, strip) * rule->ns_per_flop > round_share * round_ns)
        strip /= 2;
    if (rule->is_required && strip < EQUALIZE_STRIP_MIN)
        strip = EQUALIZE_STRIP_MIN;
    equalizer->strip = 0;
    if (strip < EQUALIZE_STRIP_MIN || blend == 0 || total_flops(buckets, strip) == 0)
        return true;
    if (!equalizer->scratch)
        equalizer->scratch = calloc(EQUALIZE_SCRATCH_FLOATS, sizeof(float));
    if (!equalizer->scratch)
        return false;
    equalizer->strip = strip;
    equalizer->blend = (float)blend;
    return true;
}

void merge_rule_fini(struct merge_rule *rule)
{
    free(rule->equalizer.scratch);
    *rule = (struct merge_rule){.flops = 0};
}

void merge_rule_apply(struct merge_rule *rule, const struct buckets *buckets, size_t idx,
                      float *delta)
{
    struct matrix_part part = {.tensor = NULL};

    while (rule->damping > 0 && buckets_next_matrix(buckets, idx, &part))
        for (size_t i = 0; i < part.rows * part.tensor->columns; i++)
            delta[part.offset + i] *= 1 - rule->damping;
    if (rule->equalizer.strip == 0)
        return;
    part.tensor = NULL;
    while (buckets_next_matrix(buckets, idx, &part))
        equalize(&rule->equalizer, delta + part.offset, part.rows, part.tensor->columns);
    rule->flops += flops_of(buckets, idx, rule->equalizer.strip) +
                   codec_flops_per_float * (double)buckets->list[idx].count;
}
