/* SPDX-License-Identifier: MIT */
#include "churn.h"

#include <math.h>

static const uint64_t second = 1000000000, gigabit = 1000000000;

static double seconds_for(const struct scenario *s, size_t first, size_t last)
{
    const struct world_step *steps = s->outcome.steps;

    return (double)(steps[last].meter.at_ns - steps[first].meter.at_ns) / 1e9;
}

/* One node alone takes `step_ms` for a step. */
static void prepare_bulk(struct scenario *s, uint32_t nodes, double step_ms)
{
    plan_make_perfect(&s->plan, PROBLEM_BULK, nodes);
    s->plan.use_all_nodes = false;
    for (uint32_t i = 0; i < nodes; i++) {
        s->plan.node[i].sample_ns = step_ms * 1e6 / 16;
        set_rate(s, i, gigabit);
    }
}

/* The last node joins late. */
static void prepare_newcomer(struct scenario *s, uint64_t rate_bps)
{
    prepare_bulk(s, 3, 1000);
    s->plan.nodes = 2;
    s->plan.node[2].start_step = 8;
    set_rate(s, 2, rate_bps);
}

static void add_outages(struct scenario *s, uint32_t node, uint64_t period_s)
{
    add_fault(s, (struct plan_fault){.kind = PLAN_PARTITION,
                                     .step = 9,
                                     .delay_ns = (period_s - 4) * second,
                                     .victim = node,
                                     .length_ns = 4 * second,
                                     .period_ns = period_s * second});
}

/* Its link needs over a second for a vector, and two nodes take 0.5 s for a step. */
static void weak_laptop_does_not_slow_the_others(struct scenario *s)
{
    prepare_newcomer(s, 250000);
    add_outages(s, 2, 16);
    run(s);
    expect(s, "throughput with a weak laptop", 0.5 * LAST_STEP / seconds_for(s, 0, LAST_STEP), 0.95,
           1);
    expect(s, "longest pause with a weak laptop", longest_pause_s(s), 0, 0.6);
    expect_standby(s, "node=n2 reason=\"exchanging");
}

static void newcomer_is_admitted_if_the_pause_is_short(struct scenario *s)
{
    prepare_newcomer(s, gigabit);
    run(s);
    expect(s, "ranks with a fast newcomer", s->outcome.steps[20].group.size, 3, 3);
    expect(s, "longest pause for a fast newcomer", longest_pause_s(s), 0, 0.6);
}

/* The newcomer reaches no peer.  A vector takes 0.8 s through the coordinator, and the state twice
 * that.
 */
static void prepare_large_state(struct scenario *s, double step_ms)
{
    prepare_bulk(s, 3, step_ms);
    s->plan.nodes = 2;
    s->plan.node[2].start_step = 8;
    s->plan.coordinator_link.rate_bps = 350000;
    s->plan.node[2].unreachable = 3;
    s->plan.node[2].sample_ns /= 4; /* so that the planner wants it in place of the others */
    for (uint32_t i = 0; i < 3; i++)
        s->plan.node[i].data = PLAN_DATA_RIGHT;
}

/* From the newcomer's start until it has taken part in a few steps.  Snapshots come later. */
static double longest_gap_of_join_s(struct scenario *s)
{
    double longest = 0;
    size_t step = 8;

    for (; step < LAST_STEP && s->outcome.steps[step - 2].group.size == 2; step++)
        longest = fmax(longest, seconds_for(s, step, step + 1));
    expect(s, "steps until the newcomer has caught up", (double)step, 10, 50);
    return longest;
}

/* Two nodes take 2 s for a step.  A pause to fetch and load the state would add over 3 s; the
 * last total adds 0.8 s. */
static void newcomer_catches_up_in_the_background(struct scenario *s)
{
    prepare_large_state(s, 4000);
    run(s);
    expect(s, "longest gap during a join, in steps", longest_gap_of_join_s(s) / 2, 0.9, 1.5);
    expect(s, "pauses to load the state", (double)s->outcome.loads, 0, 0);

    prepare_large_state(s, 900);
    run(s);
    expect(s, "leaves of the node that has the state", s->outcome.steps[LAST_STEP].share, 1, 16);
    expect_standby(s, "cannot catch up");
}

/* The donor or the newcomer fails at each stage.  The oracle checks the weights. */
static void catching_up_survives_failures(struct scenario *s)
{
    for (uint32_t i = 0; i < 4; i++) {
        prepare_large_state(s, 4000);
        add_fault(s, (struct plan_fault){.kind = i < 2 ? PLAN_RESTART : PLAN_PARTITION,
                                         .step = 14 + i,
                                         .victim = 1 + i % 2,
                                         .length_ns = 4 * second});
        run(s);
        expect(s, "the newcomer works after a failure", strstr(s->outcome.last_plan, "n2:") != NULL,
               1, 1);
    }
}

/* It is present for 2 s at a time, which does not make up for noticing that it has gone. */
static void unreliable_node_is_left_out(struct scenario *s)
{
    prepare_bulk(s, 3, 1000);
    add_outages(s, 2, 6);
    run(s);
    expect(s, "throughput with an unreliable node", 0.5 * LAST_STEP / seconds_for(s, 0, LAST_STEP),
           0.9, 1.5);
    expect(s, "longest pause in an outage", longest_pause_s(s), 0, 3.5);
    expect_standby(s, "dropped out");
}

static void killed_node_costs_little(struct scenario *s)
{
    prepare_bulk(s, NODES, 200);
    s->plan.reports_exits = true;
    add_fault(s, (struct plan_fault){.kind = PLAN_KILL, .moment = PLAN_COLLECTIVE, .step = 20});
    run(s);
    expect(s, "longest pause after an exit", longest_pause_s(s), 0, 0.5);

    prepare_bulk(s, NODES, 4000);
    add_fault(s,
              (struct plan_fault){
                  .kind = PLAN_RESTART, .step = 5, .delay_ns = 700 * ms, .period_ns = 30 * second});
    run(s);
    expect(s, "throughput with restarts", LAST_STEP / seconds_for(s, 0, LAST_STEP), 0.9, 1);
}

/* Snapshots are slow here, so that failures come more often.  A run that hangs fails. */
static void every_strategy_advances(struct scenario *s, uint32_t problem, enum plan_fault_kind kind)
{
    plan_make_perfect(&s->plan, problem, 3);
    s->plan.coordinator_link.delay_ns = 150 * ms;
    for (uint32_t i = 0; i < 3; i++) {
        s->plan.node[i].sample_ns = 1e8;
        s->plan.node[i].data = PLAN_DATA_RIGHT;
    }
    add_fault(s, (struct plan_fault){.kind = kind,
                                     .step = 1,
                                     .victim = 1,
                                     .length_ns = 4 * second,
                                     .period_ns = 8 * second});
    run(s);
    expect(s, "repeated steps under failures", (double)s->outcome.repeated, 0,
           (double)s->problems[problem].steps);
}

/* The time up to the last step over that that one node needs. */
static double relative_time(struct scenario *s, double step_ms)
{
    run(s);
    return (double)s->outcome.steps[LAST_STEP].meter.at_ns / 1e6 / ((LAST_STEP + 1) * step_ms);
}

static void poor_links_cost_little(struct scenario *s)
{
    prepare_bulk(s, NODES, 50);
    for (uint32_t i = 0; i < NODES; i++)
        set_rate(s, i, 2000000);
    expect(s, "time on slow links", relative_time(s, 50), 0, 1 / 0.9);

    prepare_bulk(s, NODES, 8);
    for (uint32_t i = 0; i < NODES; i++)
        s->plan.node[i].up.loss = 0.05;
    run(s);
    expect(s, "time on lossy links", seconds_for(s, 20, LAST_STEP) / 99 / 0.008, 0, 1 / 0.9);
}

/* A vector takes 70 ms.  One node needs 600 ms, two 440 ms, four 570 ms and six 810 ms. */
static void shared_medium_limits_the_group(struct scenario *s)
{
    prepare_bulk(s, 6, 600);
    for (uint32_t i = 0; i < 6; i++) {
        s->plan.node[i].up.rate_bps = 4200000;
        s->plan.node[i].data = PLAN_DATA_RIGHT;
    }
    run(s);
    expect(s, "ranks on a switch", s->outcome.steps[LAST_STEP].group.size, 4, 6);
    s->plan.shared_medium = true;
    expect(s, "time on a shared medium", relative_time(s, 600), 0, 0.9);
    expect(s, "ranks on a shared medium", s->outcome.steps[LAST_STEP].group.size, 2, 2);
    expect_standby(s, "shared medium");
}

/* It returns only when that is faster.  The oracle checks the optimizer state that all-reduce
 * continues with. */
static void auto_returns_to_all_reduce(struct scenario *s)
{
    static struct world_outcome first;
    struct problem problem = s->problems[PROBLEM_AUTO];

    prepare(s, PROBLEM_AUTO);
    for (uint32_t i = 0; i < NODES; i++)
        s->plan.node[i].sample_ns = 4e7;
    s->plan.slow_until = 10;
    run(s);
    expect(s, "workers after the link has recovered",
           s->outcome.log[problem.steps - 1].note.mode.workers, NODES, NODES);
    for (uint32_t i = 1; i < NODES; i++)
        add_fault(s, (struct plan_fault){.kind = PLAN_KILL, .step = 20, .victim = i});
    run(s);
    first = s->outcome;
    expect(s, "workers on a slow link", first.log[9].note.mode.workers, NODES, NODES);
    expect(s, "workers of the last node", first.log[problem.steps - 1].note.mode.workers, 0, 0);
    problem.coord.replay = (struct replay){first.log, problem.steps};
    plan_make_perfect(&s->plan, PROBLEM_AUTO, 2);
    run_problem(s, &problem);
    expect(s, "a replay has the same weights", s->outcome.weights_hash == first.weights_hash, 1, 1);
}

void churn_run(struct scenario *s)
{
    weak_laptop_does_not_slow_the_others(s);
    newcomer_is_admitted_if_the_pause_is_short(s);
    newcomer_catches_up_in_the_background(s);
    catching_up_survives_failures(s);
    unreliable_node_is_left_out(s);
    killed_node_costs_little(s);
    for (uint32_t problem = PROBLEM_INT8; problem <= PROBLEM_AUTO; problem++) {
        every_strategy_advances(s, problem, PLAN_PARTITION);
        every_strategy_advances(s, problem, PLAN_RESTART);
    }
    poor_links_cost_little(s);
    shared_medium_limits_the_group(s);
    auto_returns_to_all_reduce(s);
}
