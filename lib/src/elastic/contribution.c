/* SPDX-License-Identifier: MIT */
#include "contribution.h"

#include <math.h>

static const uint64_t samples_max = UINT64_C(1) << 52; /* of a pass */

uint32_t pass_micro_batch(const struct pass_settings *settings)
{
    return settings->is_whole ? settings->batch : settings->micro_batch;
}

bool pass_uses_costs(const struct pass_settings *settings)
{
    return settings->has_costs && !settings->is_whole;
}

bool pass_settings_are_valid(const struct pass_settings *settings)
{
    if (settings->has_costs && !elastic_allows_costs(settings->batch, settings->micro_batch))
        return false;
    return (settings->samples > 0 || settings->has_own_data) && settings->epochs > 0 &&
           settings->samples <= samples_max / settings->epochs && settings->micro_batch > 0 &&
           settings->micro_batch <= settings->batch &&
           (uint64_t)settings->steps * settings->batch <= samples_max &&
           elastic_leaves(settings->batch, settings->micro_batch) <= TREE_LEAVES_MAX;
}

uint64_t pass_settings_len(const struct pass_settings *settings)
{
    const uint64_t all = settings->samples * settings->epochs;

    if (settings->steps == 0 || all == 0 || settings->batch == 0)
        return all;
    const uint64_t epoch_steps = (settings->samples - 1) / settings->batch + 1;
    const uint64_t limit = settings->steps / epoch_steps * settings->samples +
                           settings->steps % epoch_steps * settings->batch;

    return limit < all ? limit : all;
}

bool pass_settings_equal(const struct pass_settings *a, const struct pass_settings *b)
{
    return a->samples == b->samples && a->data_hash == b->data_hash && a->epochs == b->epochs &&
           a->batch == b->batch && a->micro_batch == b->micro_batch && a->steps == b->steps &&
           a->has_own_data == b->has_own_data && a->has_costs == b->has_costs;
}

void wire_pass_settings(struct wire_cursor *c, struct pass_settings *settings)
{
    bool *const flags[] = {&settings->has_own_data, &settings->avoids_single_samples,
                           &settings->has_costs, &settings->is_whole};

    wire_u64(c, &settings->samples);
    wire_u64(c, &settings->data_hash);
    wire_u32(c, &settings->epochs);
    wire_u32(c, &settings->batch);
    wire_u32(c, &settings->micro_batch);
    wire_flags(c, flags, sizeof flags / sizeof *flags);
}

const char *rounds_alarm_text(enum rounds_alarm alarm)
{
    static const char *const texts[ALARMS] = {
        [ALARM_LOSS] = "the loss rose far above its earlier level",
        [ALARM_JUMP] = "a member's weights began to diverge",
        [ALARM_NOT_FINITE] = "a member's loss or weights became NaN or infinite"};

    assert(alarm > ALARM_NONE && alarm < ALARMS);
    return texts[alarm];
}

static void wire_attachment(struct wire_cursor *c, struct pass_attachment *attachment)
{
    wire_bool(c, &attachment->is_set);
    if (attachment->is_set)
        wire_bytes(c, attachment->bytes, sizeof attachment->bytes);
}

void wire_contribution(struct wire_cursor *c, struct contribution *contribution)
{
    bool *const flags[] = {&contribution->is_local,   &contribution->ends_view,
                           &contribution->stops,      &contribution->waits,
                           &contribution->has_vector, &contribution->ends_rounds,
                           &contribution->is_new,     &contribution->peak_follows};

    wire_narrow(c, &contribution->content, 1);
    wire_u64(c, &contribution->instance);
    wire_flags(c, flags, sizeof flags / sizeof *flags);
    wire_u64(c, &contribution->serial);
    wire_u64(c, &contribution->samples);
    wire_f64(c, &contribution->weight);
    wire_loss(c, &contribution->loss);
    wire_u64(c, &contribution->weights_hash);
    wire_u64(c, &contribution->wanted);
    wire_u32(c, &contribution->unit);
    wire_u64(c, &contribution->own_left);
    wire_u64(c, &contribution->own_size);
    wire_pass_settings(c, &contribution->settings);
    wire_u32(c, &contribution->settings.steps);
    wire_u64(c, &contribution->surplus);
    wire_f64(c, &contribution->peak);
    wire_bool(c, &contribution->wants_tilt);
    wire_narrow(c, &contribution->alarm, 1);
    if (contribution->content == CONTENT_SETTINGS)
        wire_attachment(c, &contribution->attachment);
    else
        contribution->attachment.is_set = false;
    wire_check(c, contribution->alarm < ALARMS);
    wire_check(c, contribution->alarm == ALARM_NONE || contribution->content == CONTENT_DELTA);
    wire_check(c, isfinite(contribution->peak) && contribution->peak >= 0);
    wire_check(c, isfinite(contribution->weight) && contribution->weight >= 0);
    wire_check(c, !contribution->waits || contribution->content == CONTENT_SETTINGS);
    wire_check(c, !contribution->has_vector || contribution->content != CONTENT_SETTINGS);
    wire_check(c, !contribution->ends_rounds || contribution->content == CONTENT_DELTA);
    wire_check(c, contribution->own_left <= samples_max);
    wire_check(c, contribution->content < CONTENTS);
    wire_check(c, contribution->samples <= samples_max && contribution->wanted <= samples_max);
    wire_check(c, contribution->content == CONTENT_SETTINGS
                      ? pass_settings_are_valid(&contribution->settings)
                      : contribution->is_local == (contribution->content == CONTENT_DELTA));
}

const struct contribution *contribution_of(const struct contribution *list, uint32_t count,
                                           uint64_t instance)
{
    for (uint32_t i = 0; i < count; i++)
        if (list[i].instance == instance)
            return &list[i];
    return NULL;
}

const struct contribution *contribution_with_attachment(const struct contribution *list,
                                                        uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (list[i].attachment.is_set)
            return &list[i];
    return NULL;
}

double contribution_total_weight(const struct contribution *list, uint32_t count)
{
    double weight = 0;

    for (uint32_t i = 0; i < count; i++)
        weight += list[i].weight;
    return weight;
}

bool contribution_any_stops(const struct contribution *list, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (list[i].stops)
            return true;
    return false;
}

bool contribution_any_ends_view(const struct contribution *list, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (list[i].ends_view)
            return true;
    return false;
}

bool contribution_any_wants_tilt(const struct contribution *list, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (list[i].wants_tilt)
            return true;
    return false;
}

bool contribution_any_keeps_whole(const struct contribution *list, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (list[i].settings.is_whole)
            return true;
    return false;
}

enum rounds_alarm contribution_alarm(const struct contribution *list, uint32_t count)
{
    enum rounds_alarm alarm = ALARM_NONE;

    for (uint32_t i = 0; i < count; i++)
        alarm = list[i].alarm > alarm ? list[i].alarm : alarm;
    return alarm;
}

bool contribution_is_last_round(const struct contribution *list, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (!list[i].ends_rounds)
            return contribution_alarm(list, count) != ALARM_NONE;
    return true;
}

bool contribution_any_waits(const struct contribution *list, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (list[i].waits)
            return true;
    return false;
}

const struct contribution *contribution_majority(const struct contribution *list, uint32_t count,
                                                 bool (*equal)(const struct contribution *,
                                                               const struct contribution *))
{
    const struct contribution *best = list;
    uint32_t best_votes = 0;

    for (uint32_t i = 0; i < count; i++) {
        uint32_t votes = 0;

        for (uint32_t j = 0; j < count; j++)
            votes += equal(&list[i], &list[j]);
        if (votes > best_votes) {
            best = &list[i];
            best_votes = votes;
        }
    }
    return best;
}

/* The finalizer of SplitMix64 (Steele, Lea and Flood, 2014). */
uint64_t hash_mix(uint64_t hash, uint64_t value)
{
    uint64_t x = hash * UINT64_C(0x9e3779b97f4a7c15) + value + 1;

    x = (x ^ x >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ x >> 27) * UINT64_C(0x94d049bb133111eb);
    return x ^ x >> 31;
}
