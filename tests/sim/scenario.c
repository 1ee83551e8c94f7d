/* SPDX-License-Identifier: MIT */
#include "scenario.h"

#include <math.h>

void prepare(struct scenario *s, uint32_t problem)
{
    plan_make_perfect(&s->plan, problem, NODES);
    s->plan.use_all_nodes = false;
    for (uint32_t i = 0; i < NODES; i++)
        s->plan.node[i].sample_ns = 1e7;
}

void set_rate(struct scenario *s, uint32_t node, uint64_t rate_bps)
{
    s->plan.node[node].up.rate_bps = s->plan.node[node].down.rate_bps = rate_bps;
}

void add_fault(struct scenario *s, struct plan_fault fault)
{
    s->plan.fault[s->plan.faults++] = fault;
}

void expect(struct scenario *s, const char *what, double value, double low, double high)
{
    if (value >= low && value <= high)
        return;
    s->failed = true;
    printf("FAILED: %s: %g, expected %g to %g\n", what, value, low, high);
    plan_print(&s->plan, stdout);
}

void expect_standby(struct scenario *s, const char *reason)
{
    expect(s, reason, strstr(s->outcome.last_standby, reason) != NULL, 1, 1);
}

void run_problem(struct scenario *s, const struct problem *problem)
{
    s->tally = (struct tally){0};
    world_run(&s->plan, problem, s->files, s->verbose, &s->tally, &s->outcome);
    expect(s, s->outcome.why, s->outcome.ok, 1, 1);
    for (const struct plan_fault *at = s->plan.fault; at < s->plan.fault + s->plan.faults; at++)
        expect(s, "planned faults", (double)s->tally.faults[at->kind][at->moment], 1,
               at->period_ns > 0 ? (double)INFINITY : PLAN_FAULTS_MAX);
}

void run(struct scenario *s)
{
    run_problem(s, &s->problems[s->plan.problem]);
}

double longest_pause_s(const struct scenario *s)
{
    const struct world_step *steps = s->outcome.steps;
    double longest = 0;

    for (size_t i = 1; i <= LAST_STEP; i++)
        longest = fmax(longest, (double)(steps[i].meter.at_ns - steps[i - 1].meter.at_ns) / 1e9);
    return longest;
}
