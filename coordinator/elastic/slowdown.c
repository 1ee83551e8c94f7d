/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/slowdown.h>

#include <math.h>

static const uint64_t lasting_ns = 3000000000;

/* The slowest of the averages falls to this part of a stall's trace within four steps. */
static const double faded_part = 0.6;

enum { LASTING_STEPS = 8 };

static double slowest_sample_ns(const struct shares *plan)
{
    uint64_t slowest_ns = 0;

    for (uint32_t rank = 0; rank < plan->size; rank++)
        if (plan->ranks[rank].who->report.times.sample_ns > slowest_ns)
            slowest_ns = plan->ranks[rank].who->report.times.sample_ns;
    return (double)slowest_ns;
}

void slowdown_observe(struct slowdown *slowdown, const struct shares *plan, uint64_t step,
                      uint64_t now_ns)
{
    const double sample_ns = slowest_sample_ns(plan);
    const bool is_new = slowdown->loss_ns <= 0;
    /* Shares are whole micro-batches, so the loss may stay the same while a member recovers. */
    const bool has_faded = plan->loss_ns < faded_part * slowdown->loss_ns ||
                           sample_ns < faded_part * slowdown->sample_ns;

    if (is_new || has_faded)
        *slowdown = (struct slowdown){.first_step = step, .began_ns = now_ns};
    slowdown->loss_ns = fmax(slowdown->loss_ns, plan->loss_ns);
    slowdown->sample_ns = fmax(slowdown->sample_ns, sample_ns);
    slowdown->is_lasting =
        step >= slowdown->first_step + LASTING_STEPS && now_ns >= slowdown->began_ns + lasting_ns;
}
