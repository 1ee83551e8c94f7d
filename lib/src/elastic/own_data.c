/* SPDX-License-Identifier: MIT */
#include "own_data.h"

#include <math.h>

static const double lead_max = 0.25;  /* of what the group has left */
static const double catch_up_max = 2; /* a late member's size over its samples of the pass */

/* A pass of some steps is divided in proportion to the data sets that it began with. */
static uint64_t pass_len(const struct own_data *data, const struct progress *progress)
{
    const struct pass_settings *settings = &progress->settings;

    if (settings->steps == 0)
        return data->epoch_len * settings->epochs;
    const double part = fmin((double)data->epoch_len / (double)progress->own_epochs_len, 1);

    return (uint64_t)ceil(part * settings->steps * settings->batch);
}

/* Returns the samples that the group still needs for the steps of its pass, or infinity for a pass
 * of epochs.  The members have more than that left if one of them came late. */
static double samples_to_last_step(const struct progress *progress)
{
    const struct pass_settings *settings = &progress->settings;

    if (settings->steps == 0)
        return (double)INFINITY;
    return (double)settings->steps * settings->batch - (double)progress->used;
}

uint64_t own_data_left(const struct own_data *data, const struct progress *progress,
                       uint64_t pending)
{
    if (!progress->is_open)
        return data->epoch_len;
    if (samples_to_last_step(progress) <= 0)
        return 0;
    const uint64_t len = pass_len(data, progress), used = data->used + pending;

    return len > used ? len - used : 0;
}

/* A member that wants no more samples has left its loop, and holds up nobody. */
static double fraction_left(const struct contribution *contribution)
{
    if (contribution->wanted == 0)
        return 0;
    return fmin((double)contribution->own_left / (double)contribution->own_size, 1);
}

static double group_left(const struct contribution *list, uint32_t count)
{
    double left = -1;

    for (uint32_t i = 0; i < count; i++)
        if (list[i].own_size > 0)
            left = fmax(left, fraction_left(&list[i]));
    return left < 0 ? 1 : left;
}

/* That of a member that has none yet is estimated. */
static double size_of(const struct contribution *contribution, double left)
{
    return contribution->own_size > 0
               ? (double)contribution->own_size
               : 1 + (double)contribution->own_left / fmax(left, 1 / catch_up_max);
}

static uint64_t start_at_group_position(struct own_data *data, const struct progress *progress)
{
    const uint64_t left = own_data_left(data, progress, 0);
    const double size_max = catch_up_max * (double)pass_len(data, progress);
    const uint64_t left_max = (uint64_t)ceil(size_max * data->group_left);
    const uint64_t skipped = left > left_max ? left - left_max : 0;

    data->used += skipped;
    data->size =
        left == skipped ? 1 : (uint64_t)ceil(fmin((double)left / data->group_left, size_max));
    return skipped;
}

uint64_t own_data_on_exchange(struct own_data *data, const struct progress *progress,
                              const struct contribution *list, uint32_t count,
                              const struct contribution *own)
{
    double sizes = 0;

    if (!own || !progress->is_open || !progress->settings.has_own_data) {
        data->size = 0;
        return 0;
    }
    data->group_left = group_left(list, count);
    for (uint32_t i = 0; i < count; i++)
        sizes += size_of(&list[i], data->group_left);
    data->share = size_of(own, data->group_left) / sizes;
    data->is_last = own->own_size == 0 || fraction_left(own) >= data->group_left;
    return data->size == 0 ? start_at_group_position(data, progress) : 0;
}

/* The last member always gets a step, so that the group advances. */
bool own_data_is_ahead(const struct own_data *data, const struct progress *progress,
                       uint64_t pending, uint32_t unit)
{
    const double midway = (double)own_data_left(data, progress, pending) - unit / 2.0;
    /* Only half, because the others may hold steps from before the latest exchange. */
    const double quota = data->share * samples_to_last_step(progress) / 2;

    if (data->size == 0)
        return true;
    if (data->is_last && pending == 0)
        return false;
    if (pending > 0 && (double)(pending + unit) > quota)
        return true;
    return midway < (1 - lead_max) * data->group_left * (double)data->size;
}
