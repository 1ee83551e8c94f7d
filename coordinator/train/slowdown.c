/* SPDX-License-Identifier: MIT */
#include <coordinator/train/slowdown.h>

#include <math.h>

static const double window_ns = 1e9;
static const double handover_ns = 1e5; /* between a node's threads, in each step */

/* Long steps include their waits, and two threads may wait at once.  That gives up to 3. */
static const double factor_min = 4;

/* It takes some seconds to find the slowdown again, which then costs a few percent of the run. */
static const uint64_t lifetime_ns = 100000000000;

void slowdown_add(struct slowdown *slowdown, struct timed_steps steps, uint64_t now_ns)
{
    if (now_ns >= slowdown->expires_ns)
        *slowdown = (struct slowdown){.factor = 1};
    slowdown->expires_ns = now_ns + lifetime_ns;
    slowdown->running_ns += steps.count * (steps.median_ns + handover_ns);
    slowdown->waiting_ns += steps.cpu_wait_ns;
    const double total_ns = slowdown->running_ns + slowdown->waiting_ns;

    if (total_ns < window_ns)
        return;
    const double ratio = total_ns / slowdown->running_ns;

    /* A single pause lies in one window, so the lesser of two counts. */
    slowdown->factor = fmin(ratio, slowdown->last_ratio);
    slowdown->last_ratio = ratio;
    slowdown->running_ns = slowdown->waiting_ns = 0;
}

double slowdown_factor(const struct slowdown *slowdown, uint64_t now_ns)
{
    return slowdown->factor >= factor_min && now_ns < slowdown->expires_ns ? slowdown->factor : 1;
}
