/* SPDX-License-Identifier: MIT */
#include "rehearsal.h"

#include "task.h"

/* Those of a step that has not been completed.  Near the end of a pass all may be leased. */
static struct sample_range next_samples(const struct progress *progress)
{
    const struct pass_settings *settings = &progress->settings;
    struct sample_range range =
        (progress->free.count > 0 ? &progress->free : &progress->leases)->list[0];
    const uint64_t epoch_end = (range.first / settings->samples + 1) * settings->samples;

    range.end = range.end < epoch_end ? range.end : epoch_end;
    range.end =
        range.end - range.first < settings->batch ? range.end : range.first + settings->batch;
    return range;
}

/* A member's own data may be a stream, which cannot be read twice. */
bool rehearsal_is_due(const struct trainer *t)
{
    const struct progress *progress = &t->progress;

    if (t->participant->rehearsals == 0 || t->goal != GOAL_PASS || !progress->is_open ||
        t->pass != progress->passes || progress->settings.has_own_data ||
        t->rounds.offered + t->rounds.unsent > 0)
        return false;
    const struct sample_range range = next_samples(progress);

    return range.end - range.first > (progress->settings.avoids_single_samples ? 1u : 0u);
}

bool rehearsal_is_owed(const struct trainer *t)
{
    const bool is_between_passes = !t->progress.is_open && !t->progress.settings.has_own_data;

    return t->is_rehearsing || rehearsal_is_due(t) ||
           (t->participant->rehearsals > 0 && is_between_passes);
}

/* Together they take a fraction of a step.  The last is larger, which shows the fixed cost. */
static void choose_cheap_samples(struct trainer *t)
{
    enum { LAST_PART = 4, LAST_ITEMS_MIN = 2 };
    const struct step_shape *shape = &t->step.shape;
    const struct division_step step = {t->step.samples, shape->len, shape->avoids_single_samples};
    const uint32_t part = shape->len / LAST_PART;
    const uint32_t last_items = part > LAST_ITEMS_MIN ? part : LAST_ITEMS_MIN;
    const uint32_t items = t->participant->rehearsals == 1 ? last_items : 1;

    step_set_share(&t->step, 0, division_choose_cheapest(&t->division, step, items));
}

enum trainer_result rehearsal_begin(struct trainer *t, struct gradwire_task *task)
{
    const struct pass_settings *settings = &t->progress.settings;
    const struct sample_range range = next_samples(&t->progress);
    const struct step_shape shape = {
        .len = (uint32_t)(range.end - range.first),
        .leaf_len = pass_micro_batch(settings),
        .leaves = elastic_leaves(settings->batch, pass_micro_batch(settings)),
        .share = {0, 1},
        .is_synchronous = !t->has_agreed,
        .avoids_single_samples = settings->avoids_single_samples};

    if (!step_open(&t->step, shape, NULL, 0))
        return task_fail_memory(t);
    for (uint32_t i = 0; i < shape.len; i++)
        t->step.samples[i] = range.first + i;
    if (pass_uses_costs(settings))
        choose_cheap_samples(t);
    t->step_number = progress_steps(&t->progress, 0);
    t->is_rehearsing = true;
    /* What was measured before it went on standby may no longer hold. */
    if (t->participant->rehearsals-- == PARTICIPANT_REHEARSALS) {
        t->times.sample_ns = 0;
        t->timing.fit.tasks_count = 0;
        if (pass_uses_costs(settings)) /* these rehearsals show the fixed cost again */
            t->timing.fit = (struct cost_fit){.is_warm = false};
    }
    task->is_rehearsal = 1;
    return task_compute(t, task);
}

/* Without costs, the shortest time counts.  If that flatters the member, its steps will show it. */
void rehearsal_take(struct trainer *t, uint64_t taken_ns)
{
    const struct elastic_times before = t->times;
    const struct timed_leaf leaf = {.samples = step_leaf_samples(&t->step.shape, 0).count,
                                    .taken_ns = taken_ns,
                                    .is_rehearsal = true};

    t->times.sample_ns = 0;
    timing_on_leaf(&t->timing, &t->times, leaf);
    if (!pass_uses_costs(&t->settings) && before.sample_ns > 0 &&
        before.sample_ns < t->times.sample_ns) {
        t->times.sample_ns = before.sample_ns;
        t->times.leaf_ns = before.leaf_ns;
    }
    t->step.is_open = t->is_rehearsing = false;
    t->rounds.is_stale |= t->has_agreed; /* its forward pass may have changed buffers */
}
