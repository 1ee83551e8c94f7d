/* SPDX-License-Identifier: MIT */
#include "timing.h"

#include <math.h>

enum { WARM_UP_LEAVES = 2, SLOW_FACTOR = 3, SETTLING_STEPS = 8, COMPARED_PAIRS = 5 };
enum { EXCESS_MEMORY = 128 /* steps, over which a long one fades to a third */ };

static const uint64_t first_excess_max_ns = 5000000000;
static const double fixed_part_max = 0.9; /* of a micro-batch's time */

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

/* The line through the two times gives the time of no samples. */
static void find_fixed_cost(struct timing *timing, struct elastic_times *times)
{
    const double small_ns = (double)timing->least_ns[0], large_ns = (double)timing->least_ns[1];
    const double sample_ns = (large_ns - small_ns) / (timing->larger - timing->share);
    const double fixed_ns = small_ns - timing->share * sample_ns;
    const double part = fmin(fmax(fixed_ns / small_ns, 0), fixed_part_max);
    const double usual_ns = (double)times->sample_ns * timing->share;

    times->leaf_ns = (uint64_t)(part * fmin(small_ns, usual_ns));
    times->sample_ns = (uint64_t)((usual_ns - (double)times->leaf_ns) / timing->share) + 1;
    timing->is_compared = true;
}

/* true: it was one of the larger micro-batches. */
static bool compare(struct timing *timing, struct elastic_times *times, uint32_t samples,
                    uint64_t taken_ns)
{
    if (timing->is_compared || timing->steps <= SETTLING_STEPS ||
        (samples != timing->share && samples != timing->larger))
        return false;
    const bool is_larger = samples == timing->larger;
    uint64_t *least_ns = &timing->least_ns[is_larger];

    if (*least_ns == 0 || taken_ns < *least_ns)
        *least_ns = taken_ns;
    if (timing->steps >= SETTLING_STEPS + 2 * COMPARED_PAIRS && timing->least_ns[0] > 0 &&
        timing->least_ns[1] > 0)
        find_fixed_cost(timing, times);
    return is_larger;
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

void timing_on_leaf(struct timing *timing, struct elastic_times *times, uint32_t samples,
                    uint64_t taken_ns)
{
    if (timing->leaves++ <= WARM_UP_LEAVES)
        times->sample_ns = times->apply_ns = 0;
    if (times->task_cost > 0) {
        note_excess(timing, times, (uint64_t)elastic_cost_ns(times, times->task_cost), taken_ns);
        cost_fit_add(&timing->fit, times, taken_ns);
        timing->is_compared = true;
        return;
    }
    note_excess(timing, times, times->leaf_ns + samples * times->sample_ns, taken_ns);
    if (compare(timing, times, samples, taken_ns))
        return;
    times->leaf_ns = (uint64_t)fmin((double)times->leaf_ns, fixed_part_max * (double)taken_ns);
    note_time(&times->sample_ns, &timing->was_leaf_slow, (taken_ns - times->leaf_ns) / samples);
}

void timing_on_step(struct timing *timing, struct elastic_times *times, uint64_t taken_ns)
{
    note_time(&times->apply_ns, &timing->was_step_slow, taken_ns);
    times->excess_ns -= times->excess_ns / EXCESS_MEMORY;
    timing->earlier_excess_ns = times->excess_ns;
    timing->excess_ns = 0;
}

uint32_t timing_next_len(struct timing *timing, uint32_t share, uint32_t micro_batch)
{
    const uint32_t larger = share < micro_batch / 2 ? 2 * share : micro_batch;

    if (timing->is_compared)
        return share;
    if (share != timing->share || larger != timing->larger) {
        timing->share = share;
        timing->larger = larger;
        timing->least_ns[0] = timing->least_ns[1] = timing->steps = 0;
    }
    if (2 * (uint64_t)larger < 3 * (uint64_t)share) /* too close to tell apart */
        return share;
    timing->steps++;
    return timing->steps > SETTLING_STEPS && timing->steps % 2 == 0 ? larger : share;
}

double timing_step_ns(const struct elastic_times *times, uint32_t samples, uint32_t micro_batch)
{
    if (times->sample_ns == 0)
        return 0;
    const bool has_samples = samples > 0 && micro_batch > 0;

    return (has_samples ? elastic_compute_ns(times, samples, micro_batch) : 0) +
           (double)times->apply_ns;
}
