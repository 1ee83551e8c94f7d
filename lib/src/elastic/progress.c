/* SPDX-License-Identifier: MIT */
#include "progress.h"

#include <cluster/util/numbers.h>

#include <math.h>

/* ---------- ranges; free ones have the owner 0 ---------- */

static uint64_t ranges_total(const struct sample_ranges *ranges, uint64_t owner)
{
    uint64_t total = 0;

    for (const struct sample_range *at = ranges->list; at < ranges->list + ranges->count; at++)
        total += at->owner == owner ? at->end - at->first : 0;
    return total;
}

static void ranges_remove(struct sample_ranges *ranges, uint32_t idx)
{
    ranges->count--;
    memmove(&ranges->list[idx], &ranges->list[idx + 1],
            (ranges->count - idx) * sizeof *ranges->list);
}

static void ranges_drop_first(struct sample_ranges *ranges, uint64_t owner, uint64_t count)
{
    for (uint32_t i = 0; count > 0;) {
        struct sample_range *range = &ranges->list[i];

        assert(i < ranges->count);
        const uint64_t taken = range->owner == owner ? min(count, range->end - range->first) : 0;

        range->first += taken;
        count -= taken;
        if (range->first == range->end)
            ranges_remove(ranges, i);
        else
            i++;
    }
}

static void ranges_list(const struct sample_ranges *ranges, uint64_t owner, uint64_t skipped,
                        uint32_t count, uint64_t *out)
{
    for (const struct sample_range *at = ranges->list; count > 0; at++) {
        assert(at < ranges->list + ranges->count);
        if (at->owner != owner)
            continue;
        const uint64_t passed = min(skipped, at->end - at->first);

        skipped -= passed;
        for (uint64_t sample = at->first + passed; sample < at->end && count > 0; sample++, count--)
            *out++ = sample;
    }
}

static void join_next(struct sample_ranges *ranges, uint32_t idx)
{
    if (idx + 1 < ranges->count && ranges->list[idx].end == ranges->list[idx + 1].first) {
        ranges->list[idx].end = ranges->list[idx + 1].end;
        ranges_remove(ranges, idx + 1);
    }
}

static void release(struct progress *progress, uint32_t lease)
{
    const struct sample_range range = progress->leases.list[lease];
    struct sample_ranges *free = &progress->free;
    uint32_t at = 0;

    ranges_remove(&progress->leases, lease);
    while (at < free->count && free->list[at].first < range.first)
        at++;
    assert(free->count < PROGRESS_RANGES_MAX);
    memmove(&free->list[at + 1], &free->list[at], (free->count++ - at) * sizeof *free->list);
    free->list[at] = (struct sample_range){range.first, range.end, 0};
    join_next(free, at);
    if (at > 0)
        join_next(free, at - 1);
}

/* With no space for another range, it releases only whole leases. */
static void release_last(struct progress *progress, uint64_t owner, uint64_t count)
{
    struct sample_ranges *leases = &progress->leases;

    for (uint32_t i = leases->count; count > 0 && i-- > 0;) {
        struct sample_range *at = &leases->list[i];

        if (at->owner != owner)
            continue;
        if (count >= at->end - at->first) {
            count -= at->end - at->first;
            release(progress, i);
            continue;
        }
        if (progress->free.count + leases->count < PROGRESS_RANGES_MAX) {
            at->end -= count;
            leases->list[leases->count++] = (struct sample_range){at->end, at->end + count, owner};
            release(progress, leases->count - 1);
        }
        return;
    }
}

/* With no space for another range, a whole free one is leased. */
static void lease(struct progress *progress, uint64_t owner, uint64_t count)
{
    while (count > 0 && progress->free.count > 0) {
        const struct sample_range free = progress->free.list[0];
        const bool is_full = progress->free.count + progress->leases.count == PROGRESS_RANGES_MAX;
        const uint64_t taken = min(is_full ? UINT64_MAX : count, free.end - free.first);

        ranges_drop_first(&progress->free, 0, taken);
        progress->leases.list[progress->leases.count++] =
            (struct sample_range){free.first, free.first + taken, owner};
        count -= min(count, taken);
    }
}

/* ---------- exchanges ---------- */

static uint64_t lease_unit(const struct pass_settings *settings, uint32_t asked)
{
    const uint64_t leaf_len = pass_uses_costs(settings) ? 1 : pass_micro_batch(settings);
    const uint64_t unit = asked == UNIT_MICRO_BATCH ? leaf_len : asked;

    return unit > 0 ? unit : 1;
}

/* When too few samples are left for all wishes, each member gets the same fraction of its own, so
 * that all finish together.  Grants are whole local steps, and never leave a single sample over.  A
 * member that has just returned samples gets none. */
static void grant_leases(struct progress *progress, const struct contribution *list, uint32_t count)
{
    double wanted = 0, unused = (double)ranges_total(&progress->free, 0);

    for (uint32_t i = 0; i < count; i++) {
        wanted += (double)list[i].wanted;
        unused += (double)progress_leased(progress, list[i].instance);
    }
    for (uint32_t i = 0; i < count; i++) {
        const uint64_t held = progress_leased(progress, list[i].instance);
        const uint64_t unit = lease_unit(&progress->settings, list[i].unit);
        const uint64_t target =
            list[i].wanted > 0 && list[i].surplus == 0
                ? (uint64_t)ceil((double)list[i].wanted * fmin(unused / wanted, 1))
                : 0;
        const uint64_t grant = target > held ? (target - held + unit - 1) / unit * unit : 0;

        lease(progress, list[i].instance,
              grant + (grant > 0 && ranges_total(&progress->free, 0) == grant + 1));
    }
}

static void update_leases(struct progress *progress, const struct contribution *list,
                          uint32_t count)
{
    for (uint32_t i = progress->leases.count; i-- > 0;) {
        const struct contribution *owner =
            contribution_of(list, count, progress->leases.list[i].owner);

        if (!owner || owner->wanted == 0)
            release(progress, i);
    }
    for (uint32_t i = 0; i < count; i++)
        release_last(progress, list[i].instance, list[i].surplus);
    grant_leases(progress, list, count);
}

static bool have_same_settings(const struct contribution *a, const struct contribution *b)
{
    return pass_settings_equal(&a->settings, &b->settings);
}

static bool agree_and_are_known(const struct contribution *a, const struct contribution *b)
{
    return !a->is_new && !b->is_new && have_same_settings(a, b);
}

/* Newcomers have a vote only among themselves, since their data has not been compared yet. */
static void open_pass(struct progress *progress, const struct contribution *list, uint32_t count)
{
    const struct contribution *known = contribution_majority(list, count, agree_and_are_known);
    const struct pass_settings *settings =
        &(known->is_new ? contribution_majority(list, count, have_same_settings) : known)->settings;

    if (settings->data_hash != progress->settings.data_hash ||
        settings->batch != progress->settings.batch)
        comparison_interrupt(&progress->comparison);
    progress->own_epochs_len = 0;
    for (uint32_t i = 0; settings->steps > 0 && i < count; i++)
        progress->own_epochs_len += list[i].own_left;
    progress->is_open = true;
    progress->settings = *settings;
    progress->free.count = !settings->has_own_data;
    progress->free.list[0] = (struct sample_range){0, pass_settings_len(settings), 0};
}

static void close_pass(struct progress *progress)
{
    progress->earlier_steps = progress_steps(progress, 0);
    progress->used = 0;
    progress->is_open = false;
    progress->passes++;
}

static bool use_samples(struct progress *progress, const struct contribution *list, uint32_t count)
{
    const bool is_shared = !progress->settings.has_own_data;
    uint64_t samples = 0;

    for (uint32_t i = 0; i < count; i++) {
        if (is_shared && list[i].is_local) {
            if (list[i].samples > progress_leased(progress, list[i].instance))
                return false;
            ranges_drop_first(&progress->leases, list[i].instance, list[i].samples);
        }
        samples += list[i].samples;
        loss_add(&progress->loss, list[i].loss);
    }
    if (!list->is_local) {
        if (progress->is_local || !is_shared || samples != progress_step_len(progress, 0))
            return false;
        ranges_drop_first(&progress->free, 0, samples);
    }
    progress->used += samples;
    progress->samples += samples;
    comparison_add(&progress->comparison, list, count, progress->settings.batch,
                   progress_steps(progress, 0));
    return true;
}

static bool is_complete(const struct progress *progress, const struct contribution *list,
                        uint32_t count)
{
    for (uint32_t i = 0; progress->settings.has_own_data && i < count; i++)
        if (list[i].wanted > 0)
            return false;
    return progress->free.count + progress->leases.count == 0;
}

static void close_run(struct progress *progress)
{
    if (progress->is_open)
        close_pass(progress);
    progress->free.count = progress->leases.count = 0;
    progress->is_stopped = true;
}

/* Deltas have been computed already, and count.  A gradient lacks the part of whoever stops. */
static bool stop(struct progress *progress, const struct contribution *list, uint32_t count)
{
    if (list->content == CONTENT_DELTA && !use_samples(progress, list, count))
        return false;
    close_run(progress);
    return true;
}

static void abandon_rounds(struct progress *progress, const struct contribution *list,
                           uint32_t count)
{
    const uint64_t step = progress_steps(progress, 0);

    progress->setback = (struct setback){contribution_alarm(list, count), step, step};
    comparison_interrupt(&progress->comparison);
    progress_free_leases(progress);
    if (contribution_any_stops(list, count))
        close_run(progress);
}

bool progress_apply(struct progress *progress, const struct contribution *list, uint32_t count)
{
    assert(count > 0);
    if (contribution_alarm(list, count) != ALARM_NONE) {
        abandon_rounds(progress, list, count);
        return true;
    }
    if (progress->is_stopped) /* a delta may have been on its way */
        return list->content == CONTENT_DELTA;
    if (progress->is_open == (list->content == CONTENT_SETTINGS))
        return false;
    progress->is_local |= list->is_local;
    if (contribution_any_stops(list, count))
        return stop(progress, list, count);
    if (contribution_any_waits(list, count))
        return true;
    const bool keeps_whole = contribution_any_keeps_whole(list, count);
    /* The gradient lacks the part of whoever has asked for whole batches. */
    const bool is_dropped = keeps_whole && !progress->settings.is_whole && !list->is_local;

    if (!progress->is_open)
        open_pass(progress, list, count);
    else if (!is_dropped && !use_samples(progress, list, count))
        return false;
    progress->settings.is_whole |= keeps_whole;
    if (contribution_is_last_round(list, count))
        progress_free_leases(progress);
    else if (list->is_local)
        update_leases(progress, list, count);
    if (is_complete(progress, list, count))
        close_pass(progress);
    return true;
}

void progress_free_leases(struct progress *progress)
{
    while (progress->leases.count > 0)
        release(progress, progress->leases.count - 1);
    progress->is_local = false;
}

void progress_adopt_data(struct progress *progress, const struct pass_settings *own, uint64_t used)
{
    const uint64_t steps = progress_steps(progress, 0), len = pass_settings_len(own);

    assert(progress->is_open && progress->settings.has_own_data);
    if (own->steps > 0) {
        const uint32_t done = (uint32_t)min(progress->used / progress->settings.batch, own->steps);
        struct pass_settings so_far = *own;

        so_far.steps = done;
        used = done > 0 ? pass_settings_len(&so_far) : 0;
    }
    progress->settings = *own;
    progress->used = min(used, len);
    progress->earlier_steps = 0;
    progress->earlier_steps = steps - min(steps, progress_steps(progress, 0));
    progress->free.count = used < len;
    progress->free.list[0] = (struct sample_range){progress->used, len, 0};
    if (used >= len)
        close_pass(progress);
}

/* ---------- queries ---------- */

uint64_t progress_steps(const struct progress *progress, uint64_t more)
{
    const struct pass_settings *settings = &progress->settings;
    const uint64_t used = progress->used + more;

    if (!progress->is_open)
        return progress->earlier_steps;
    if (settings->has_own_data)
        return progress->earlier_steps + used / settings->batch;
    const uint64_t epoch_steps = (settings->samples - 1) / settings->batch + 1;
    const uint64_t within = min(used, pass_settings_len(settings));

    return progress->earlier_steps + within / settings->samples * epoch_steps +
           within % settings->samples / settings->batch;
}

/* Rounds leave any number of an epoch's samples, but batch norm must not get a step of a single one
 * where a plain loop has none. */
static uint32_t choose_step_len(const struct pass_settings *settings, uint64_t left_in_epoch,
                                uint64_t left_in_pass)
{
    const uint32_t batch = settings->batch;
    const bool avoids_one =
        settings->avoids_single_samples && batch > 2 && settings->samples % batch != 1;
    const uint64_t left = avoids_one && left_in_epoch == 1 ? left_in_pass : left_in_epoch;

    return avoids_one && left == (uint64_t)batch + 1 ? batch - 1 : (uint32_t)min(left, batch);
}

uint32_t progress_step_len(const struct progress *progress, uint64_t skipped)
{
    const struct sample_ranges *free = &progress->free;
    const uint64_t epoch_len = progress->settings.samples;
    uint64_t first = 0, len = 0;

    assert(epoch_len > 0);
    if (skipped >= ranges_total(free, 0))
        return 0;
    ranges_list(free, 0, skipped, 1, &first);
    const uint64_t epoch_end = (first / epoch_len + 1) * epoch_len;

    for (uint32_t i = 0; i < free->count && free->list[i].first < epoch_end; i++)
        len += min(free->list[i].end, epoch_end) - free->list[i].first;
    return choose_step_len(&progress->settings, len - skipped, ranges_total(free, 0) - skipped);
}

void progress_list_free(const struct progress *progress, uint64_t skipped, uint32_t count,
                        uint64_t *out)
{
    ranges_list(&progress->free, 0, skipped, count, out);
}

void progress_list_leased(const struct progress *progress, uint64_t owner, uint64_t skipped,
                          uint32_t count, uint64_t *out)
{
    ranges_list(&progress->leases, owner, skipped, count, out);
}

uint64_t progress_leased(const struct progress *progress, uint64_t owner)
{
    return ranges_total(&progress->leases, owner);
}

uint32_t progress_owners(const struct progress *progress)
{
    const struct sample_range *list = progress->leases.list;
    uint32_t owners = 0;

    for (uint32_t i = 0; i < progress->leases.count; i++) {
        uint32_t first = 0;

        while (list[first].owner != list[i].owner)
            first++;
        owners += first == i;
    }
    return owners;
}

double progress_left_to_others(const struct progress *progress, uint64_t owner, double wanted,
                               uint32_t others)
{
    const struct sample_ranges *leases = &progress->leases;
    const uint32_t at_work = progress_owners(progress) - (progress_leased(progress, owner) > 0);
    uint64_t left = 0;

    if (progress->free.count > 0 || progress->used == 0)
        return wanted;
    for (const struct sample_range *at = leases->list; at < leases->list + leases->count; at++)
        left += at->owner != owner ? at->end - at->first : 0;
    return fmin((double)left, at_work < others ? wanted * at_work / others : wanted);
}

/* Of what pass_settings_equal compares. */
static uint64_t settings_hash(const struct pass_settings *settings)
{
    const uint64_t fields[] = {settings->samples,     settings->data_hash,   settings->epochs,
                               settings->batch,       settings->micro_batch, settings->steps,
                               settings->has_own_data};
    uint64_t hash = 0;

    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++)
        hash = hash_mix(hash, fields[i]);
    return hash;
}

struct elastic_totals progress_totals(const struct progress *progress)
{
    const struct pass_settings *settings = &progress->settings;
    const uint64_t all = pass_settings_len(settings);
    const uint64_t last = progress->is_open ? min(progress->used, all - 1) : all - 1;

    return (struct elastic_totals){.batch = settings->batch,
                                   .micro_batch = pass_micro_batch(settings),
                                   .steps = progress_steps(progress, 0),
                                   .steps_total = all > 0 ? progress_steps(progress, all) : 0,
                                   .samples = progress->samples,
                                   .epoch = all > 0 ? (uint32_t)(last / settings->samples) : 0,
                                   .epochs = settings->epochs,
                                   .passes = progress->passes + progress->is_open,
                                   .data = settings_hash(settings),
                                   .is_in_pass = progress->is_open,
                                   .loss = progress->loss,
                                   .comparison = progress->comparison.status,
                                   .is_local = progress->is_local,
                                   .has_own_data = settings->has_own_data,
                                   .has_costs = pass_uses_costs(settings),
                                   .has_batch_norm = settings->avoids_single_samples};
}

/* A round cannot end a pass that still has free samples.  After rounds, the samples of two counted
 * steps may fit into the last one. */
bool progress_may_end_pass(const struct progress *progress)
{
    const struct elastic_totals totals = progress_totals(progress);

    if (!progress->is_open)
        return false;
    if (progress->is_local)
        return progress->free.count == 0;
    const uint64_t left = ranges_total(&progress->free, 0);

    return totals.steps + 1 >= totals.steps_total ||
           (left > 0 && progress_step_len(progress, 0) == left);
}

/* ---------- layout ---------- */

static void wire_ranges(struct wire_cursor *c, struct sample_ranges *ranges, uint64_t end,
                        bool are_leases)
{
    wire_narrow(c, &ranges->count, 2);
    if (!wire_check(c, ranges->count <= PROGRESS_RANGES_MAX))
        ranges->count = 0;
    for (struct sample_range *at = ranges->list; at < ranges->list + ranges->count; at++) {
        wire_u64(c, &at->first);
        wire_u64(c, &at->end);
        if (are_leases)
            wire_u64(c, &at->owner);
        else
            at->owner = 0;
        wire_check(c, at->first < at->end && at->end <= end);
        wire_check(c, are_leases || at == ranges->list || at[-1].end <= at->first);
    }
}

static void wire_setback(struct wire_cursor *c, struct setback *setback)
{
    wire_narrow(c, &setback->alarm, 1);
    wire_u64(c, &setback->step);
    wire_u64(c, &setback->good_step);
    wire_check(c, setback->alarm > ALARM_NONE && setback->alarm < ALARMS);
}

void wire_progress(struct wire_cursor *c, struct progress *progress)
{
    struct pass_settings *settings = &progress->settings;
    bool has_steps = !c->is_reading && settings->steps > 0;
    bool has_setback = !c->is_reading && progress->setback.alarm != ALARM_NONE;
    bool has_comparison = !c->is_reading && !comparison_is_empty(&progress->comparison);
    bool *const flags[] = {&progress->is_open, &progress->is_local, &progress->is_stopped,
                           &has_steps,         &has_setback,        &has_comparison};

    wire_u32(c, &progress->passes);
    wire_flags(c, flags, sizeof flags / sizeof *flags);
    wire_pass_settings(c, settings);
    if (has_steps) {
        wire_u32(c, &settings->steps);
        wire_u64(c, &progress->own_epochs_len);
    } else {
        settings->steps = 0;
        progress->own_epochs_len = 0;
    }
    wire_u64(c, &progress->earlier_steps);
    wire_u64(c, &progress->used);
    wire_u64(c, &progress->samples);
    wire_loss(c, &progress->loss);
    wire_ranges(c, &progress->free, settings->samples * settings->epochs, false);
    wire_ranges(c, &progress->leases, settings->samples * settings->epochs, true);
    if (has_setback)
        wire_setback(c, &progress->setback);
    else
        progress->setback = (struct setback){.alarm = ALARM_NONE};
    if (c->is_reading)
        progress->comparison = (struct comparison){.count = 0};
    if (has_comparison)
        wire_comparison(c, &progress->comparison);
    const uint32_t ranges = progress->free.count + progress->leases.count;
    const bool has_begun = progress->is_open || progress->passes > 0;

    wire_check(c, ranges <= PROGRESS_RANGES_MAX);
    wire_check(c, !progress->is_stopped || !progress->is_open);
    wire_check(c, has_begun ? pass_settings_are_valid(settings)
                            : pass_settings_equal(settings, &(struct pass_settings){0}));
    wire_check(c, (ranges > 0) == (progress->is_open && !settings->has_own_data));
    wire_check(c, progress->is_local || progress->leases.count == 0);
}
