/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/slowdown.h>

#include <coordinator/elastic/plan/estimate.h>

#include <math.h>

static double slowest_sample_ns(const struct plan_input *input)
{
    uint64_t slowest_ns = 0;

    FOR_EACH_MEMBER (member, plan_members(&input->running))
        if (input->members[member].times.sample_ns > slowest_ns)
            slowest_ns = input->members[member].times.sample_ns;
    return (double)slowest_ns;
}

void slowdown_observe(struct slowdown *slowdown, const struct policy *policy,
                      const struct plan_input *input, const struct plan_decision *decision,
                      uint64_t now_ns)
{
    const bool is_measured = estimate_running_exchanges(input) >= policy->measured_exchanges;
    const double gain_ns = is_measured ? decision->waiting_gain_ns : slowdown->gain_ns;
    const double sample_ns = slowest_sample_ns(input);
    const uint64_t step = input->job.steps;
    const bool is_new = slowdown->gain_ns <= 0 || step < slowdown->first_step;
    /* Shares are whole micro-batches, so the gain may stay the same while a member recovers. */
    const bool has_faded = 2 * gain_ns < slowdown->gain_ns ||
                           (1 + policy->drift_tolerance) * sample_ns < slowdown->sample_ns;

    if (is_new || has_faded)
        *slowdown = (struct slowdown){.first_step = step, .began_ns = now_ns};
    slowdown->gain_ns = fmax(slowdown->gain_ns, gain_ns);
    slowdown->sample_ns = fmax(slowdown->sample_ns, sample_ns);
    slowdown->lasted_ns = now_ns - slowdown->began_ns;
    slowdown->lasted_steps = step - slowdown->first_step;
}
