/* SPDX-License-Identifier: MIT */
#include <coordinator/train/throttling.h>

#include <math.h>
#include <stdbool.h>

static const double window_ns = 1e9;
static const double handover_ns = 1e5; /* between a node's threads, in each step */

/* The median of long steps includes their waits, which then give a ratio of up to 3. */
static const double factor_min = 4;

/* Finding a throttled node again takes some seconds, and so a few percent of this time. */
static const uint64_t lifetime_ns = 100000000000;

static bool is_current(const struct throttling *throttling, uint64_t now_ns)
{
    return throttling->measured_ns > 0 && now_ns - throttling->measured_ns < lifetime_ns;
}

void throttling_add(struct throttling *throttling, struct timed_steps steps, uint64_t now_ns)
{
    const double running_ns = steps.count * (steps.median_ns + handover_ns);
    double taken_ns = running_ns + steps.cpu_wait_ns;

    /* Two threads that wait at the same time both count that wait. */
    if (is_current(throttling, now_ns))
        taken_ns = fmin(taken_ns, (double)(now_ns - throttling->measured_ns));
    else
        *throttling = (struct throttling){.factor = 1};
    throttling->measured_ns = now_ns;
    throttling->running_ns += running_ns;
    throttling->taken_ns += taken_ns;
    if (throttling->taken_ns < window_ns)
        return;
    const double ratio = throttling->taken_ns / throttling->running_ns;

    /* A single pause lies in one window, so the lesser of two counts. */
    throttling->factor = fmin(ratio, throttling->last_ratio);
    throttling->last_ratio = ratio;
    throttling->running_ns = throttling->taken_ns = 0;
}

double throttling_factor(const struct throttling *throttling, uint64_t now_ns)
{
    const bool is_throttled = is_current(throttling, now_ns) && throttling->factor >= factor_min;

    return is_throttled ? throttling->factor : 1;
}
