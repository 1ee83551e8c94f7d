/* SPDX-License-Identifier: MIT */
#include "timing.h"

#include <math.h>

enum { WARM_UP_LEAVES = 2, SLOW_FACTOR = 3 };
enum { EXCESS_MEMORY = 128 /* steps, over which a long one fades to a third */ };

static const uint64_t first_excess_max_ns = 5000000000;

/* Varying usually costs the time of up to one step, which a short run would not win back. */
enum { VARIED_RUN_STEPS_MIN = 24, VARIED_STEPS_MAX = 8 };

static const double doubt_max = 0.15; /* of the fit, at which varying ends */

uint64_t timing_mean_ns(uint64_t mean, uint64_t sample)
{
    return mean == 0 ? sample + 1 : (7 * mean + sample + 1) / 8;
}

/* One very slow task is a pause of the process.  Only a second in a row says that it is slower. */
static void note_time(uint64_t *mean_ns, bool *was_slow, uint64_t taken_ns)
{
    const bool is_slow = *mean_ns > 0 && taken_ns > SLOW_FACTOR * *mean_ns;

    if (!is_slow || *was_slow)
        *mean_ns = timing_mean_ns(*mean_ns, taken_ns);
    *was_slow = is_slow;
}

/* A single pause may be a hang, so it can only double the figure, beyond the first seconds. */
static void note_excess(struct timing *timing, struct elastic_times *times, uint64_t usual_ns,
                        uint64_t taken_ns)
{
    const uint64_t most_ns = first_excess_max_ns + usual_ns + 2 * timing->earlier_excess_ns;
    const bool is_first = timing->is_pass_new;

    timing->is_pass_new = false;
    if (is_first || times->sample_ns == 0 || taken_ns <= usual_ns)
        return;
    timing->excess_ns += taken_ns - usual_ns;
    timing->excess_ns = timing->excess_ns < most_ns ? timing->excess_ns : most_ns;
    if (timing->excess_ns > times->excess_ns)
        times->excess_ns = timing->excess_ns;
}

void timing_on_leaf(struct timing *timing, struct elastic_times *times, struct timed_leaf leaf)
{
    struct cost_fit *fit = &timing->fit;
    const bool has_costs = times->task_cost > 0;
    const double cost = has_costs ? (double)times->task_cost / ELASTIC_MEAN_COST : leaf.samples;
    const struct timed_task task = {cost, (double)leaf.taken_ns};

    timing->real_leaves = leaf.is_rehearsal ? 0 : timing->real_leaves + 1;
    if (timing->leaves++ <= WARM_UP_LEAVES)
        times->sample_ns = times->apply_ns = 0;
    note_excess(timing, times, times->leaf_ns + (uint64_t)(cost * (double)times->sample_ns),
                leaf.taken_ns);
    const bool is_fitted = has_costs || !leaf.has_siblings;
    const bool has_new_estimate = is_fitted && cost_fit_add(fit, task);

    if (!is_fitted) /* the fit compares only tasks that follow each other */
        fit->tasks_count = 0;
    if (has_costs && leaf.is_rehearsal)
        cost_fit_guess(fit);
    /* Without costs, samples may differ in time, so their mean predicts better than a median. */
    if (has_costs || has_new_estimate)
        times->sample_ns = cost_fit_sample_ns(fit);
    else
        note_time(&times->sample_ns, &timing->was_leaf_slow,
                  (uint64_t)(task.taken_ns / (fit->fixed_cost + cost)));
    times->leaf_ns = (uint64_t)(fit->fixed_cost * (double)times->sample_ns);
    times->is_leaf_measured = fit->estimates_count > 0;
    times->leaf_doubt_percent = (uint32_t)lround(100 * fit->doubt);
}

void timing_on_step(struct timing *timing, struct elastic_times *times, uint64_t taken_ns)
{
    note_time(&times->apply_ns, &timing->was_step_slow, taken_ns);
    times->excess_ns -= times->excess_ns / EXCESS_MEMORY;
    timing->earlier_excess_ns = times->excess_ns;
    timing->excess_ns = 0;
}

/* As when a member has joined.  One more task of the new size then gives an estimate for free. */
static bool has_share_just_shrunk(const struct timing *timing)
{
    const struct cost_fit *fit = &timing->fit;

    return timing->varied_steps == 0 && fit->tasks_count > 2 &&
           cost_fit_are_distinct(fit->tasks[0].cost, fit->tasks[1].cost);
}

bool timing_next_varies(struct timing *timing, uint64_t steps_total)
{
    const struct cost_fit *fit = &timing->fit;
    const bool is_known = fit->estimates_count > 0 && fit->doubt <= doubt_max;
    const bool is_affordable =
        steps_total >= VARIED_RUN_STEPS_MIN && timing->varied_steps < VARIED_STEPS_MAX;
    const bool varies = is_affordable && timing->real_leaves >= WARM_UP_LEAVES && !is_known &&
                        !has_share_just_shrunk(timing);

    timing->varied_steps += varies;
    return varies;
}

uint32_t timing_next_len(struct timing *timing, uint32_t share, uint32_t micro_batch,
                         uint64_t steps_total)
{
    const uint32_t larger = share <= micro_batch / 2 ? 2 * share : micro_batch;
    const bool varies =
        cost_fit_are_distinct(share, larger) && timing_next_varies(timing, steps_total);

    return varies && timing->varied_steps % 2 == 1 ? larger : share;
}

double timing_step_ns(const struct elastic_times *times, uint32_t samples, uint32_t micro_batch)
{
    if (times->sample_ns == 0)
        return 0;
    const bool has_samples = samples > 0 && micro_batch > 0;

    return (has_samples ? elastic_compute_ns(times, samples, micro_batch) : 0) +
           (double)times->apply_ns;
}
