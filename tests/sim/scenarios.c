/* SPDX-License-Identifier: MIT */
#include "scenarios.h"

#include "churn.h"
#include "scenario.h"
#include "slow_coordinator.h"

#include <math.h>

static void shares_follow_speed(struct scenario *s, bool use_all_nodes)
{
    prepare(s, PROBLEM_LONG);
    s->plan.use_all_nodes = use_all_nodes;
    s->plan.node[0].sample_ns /= 3;
    add_fault(s, (struct plan_fault){.kind = PLAN_SPEED, .step = 20, .factor = 9});
    add_fault(s, (struct plan_fault){.kind = PLAN_SPEED, .step = 60, .factor = 1.0 / 3});
    run(s);
    expect(s, "leaves at three times the speed", s->outcome.steps[15].share, 15, 17);
    expect(s, "leaves at a third of the speed", s->outcome.steps[45].share, 2, 4);
    expect(s, "leaves at equal speed", s->outcome.steps[LAST_STEP].share, 7, 9);
}

static void slow_node_returns_from_standby(struct scenario *s)
{
    prepare(s, PROBLEM_LONG);
    s->plan.node[0].sample_ns *= 30;
    add_fault(s, (struct plan_fault){.kind = PLAN_SPEED, .step = 10, .factor = 1.0 / 30});
    run(s);
    expect(s, "leaves on standby", s->outcome.steps[9].share, 0, 0);
    expect(s, "leaves after standby", s->outcome.steps[LAST_STEP].share, 7, 9);
}

/* Any exchange takes 0.1 s a step, far longer than the fastest node needs alone. */
static void slow_links_leave_one_node(struct scenario *s)
{
    prepare(s, PROBLEM_LONG);
    for (uint32_t i = 0; i < NODES; i++) {
        s->plan.node[i].sample_ns = i < 2 ? 1e5 : 3e6;
        s->plan.node[i].up.delay_ns = s->plan.node[i].down.delay_ns = 50 * ms;
    }
    run(s);
    expect(s, "seconds for the last 100 steps",
           (double)(s->outcome.steps[LAST_STEP].meter.at_ns -
                    s->outcome.steps[LAST_STEP - 100].meter.at_ns) /
               1e9,
           0, 5);
}

/* The fault outlasts the run.  The others must go on without the progress timeout. */
static void recovery_is_prompt(struct scenario *s, enum plan_fault_kind kind, double limit_s)
{
    for (uint32_t i = 0; i < 24; i++) {
        prepare(s, PROBLEM_LONG);
        s->plan.reduce = (enum coord_reduce)(i / 6);
        add_fault(s, (struct plan_fault){.kind = kind,
                                         .moment = i % 6 == 5 ? PLAN_EVALUATION : PLAN_COLLECTIVE,
                                         .step = 20,
                                         .skip = i % 6 == 5 ? i % 4 : 7 * i,
                                         .victim = i,
                                         .length_ns = 100000 * ms});
        run(s);
        expect(s, "longest pause in seconds", longest_pause_s(s), 0, limit_s);
        expect(s, "repeated steps", (double)s->outcome.repeated, 0, 1);
    }
}

static void unreachable_node_is_relayed(struct scenario *s, enum coord_reduce reduce)
{
    prepare(s, PROBLEM_BUCKETS);
    s->plan.reduce = reduce;
    s->plan.use_all_nodes = true;
    s->plan.node[1].unreachable = UINT32_MAX;
    run(s);
    expect(s, "relayed chunks", (double)s->tally.relayed, 1, HUGE_VAL);
    expect(s, "steps with several buckets", (double)s->tally.bucketed, 4 * NODES, 4 * NODES);
}

/* Start order, speeds and delays change which node has which rank, but not the bits. */
static void ring_is_reproducible(struct scenario *s)
{
    uint64_t first = 0, random = 1;

    for (uint32_t i = 0; i < 6; i++) {
        prepare(s, PROBLEM_BUCKETS);
        s->plan.reduce = REDUCE_RING;
        for (struct plan_node *node = s->plan.node; node < s->plan.node + NODES; node++) {
            node->start_ns = plan_random(&random) % (100 * ms);
            node->sample_ns = (double)(1 + plan_random(&random) % (10 * ms));
            node->up.delay_ns = plan_random(&random) % (10 * ms);
        }
        run(s);
        first = i == 0 ? s->outcome.weights_hash : first;
        expect(s, "a ring repeats its weights", s->outcome.weights_hash == first, 1, 1);
    }
}

/* Rings of different sizes can reach equal weights with different optimizer states.  Here a new
 * node repeats the steps alone, and then the old ring returns. */
static void ring_replaces_foreign_state(struct scenario *s)
{
    prepare(s, PROBLEM_STILL);
    s->plan.reduce = REDUCE_RING;
    s->plan.nodes = NODES - 1;
    s->plan.node[NODES - 1].start_ns = 1000 * ms;
    s->plan.node[NODES - 1].sample_ns = 1e8;
    s->plan.restart = (struct plan_restart){.step = 2};
    run(s);
    expect(s, "rewinds", (double)s->tally.rewinds, 1, 1);
}

/* With a slow node, which is on standby and holds no recent state. */
static void resuming_loses_no_work(struct scenario *s, uint32_t problem)
{
    for (uint32_t i = 0; i < 12; i++) {
        prepare(s, problem);
        s->plan.node[i % NODES].sample_ns *= 30;
        s->plan.min_nodes = NODES;
        s->plan.restart = (struct plan_restart){.step = problem == PROBLEM_LONG ? 9 * i + 4 : i + 1,
                                                .delay_ns = 7 * ms * i,
                                                .down_ns = 700 * ms * i};
        run(s);
        expect(s, "runs resumed from the nodes", (double)s->tally.resumed_from_nodes, 1, 1);
        expect(s, "repeated steps", (double)s->outcome.repeated, 0, 0);
    }
}

/* Also when the vector has fewer slices than there are ranks. */
static void tree_spreads_its_traffic(struct scenario *s)
{
    plan_make_perfect(&s->plan, PROBLEM_SLICES, 16);
    s->plan.reduce = REDUCE_TREE;
    run(s);
    expect(s, "the busiest node's bytes over the mean",
           16 * (double)s->outcome.chunk_bytes_max / (double)s->outcome.chunk_bytes, 1, 1.25);
}

/* A node that is suspended during its handshake must still repair a loss quickly afterwards. */
static void suspension_is_no_round_trip(struct scenario *s)
{
    for (uint64_t number = 2; number < 16; number++) {
        plan_make_perfect(&s->plan, 0, 1);
        s->plan.node[0].stall_from_ns = 1;
        s->plan.node[0].stall_ns = 8000 * ms;
        s->plan.drop_up = (struct plan_drop){number, 1};
        run(s);
        expect(s, "seconds in all", (double)s->outcome.taken_ns / 1e9, 8, 9);
    }
}

/* ---------- strategies ---------- */

static void expect_exchange(struct scenario *s, const char *what, uint64_t step,
                            enum exchange_kind kind)
{
    expect(s, what, s->outcome.log[step].note.mode.exchange, kind, kind);
}

/* The oracle, which carries weights and optimizer state across, agrees with every step. */
static void switch_fires_and_returns(struct scenario *s)
{
    struct problem problem = s->problems[PROBLEM_SWITCH];

    prepare(s, PROBLEM_SWITCH);
    problem.coord.switching.threshold = 1;
    run_problem(s, &problem);
    expect_exchange(s, "before the plateau", 15, EXCHANGE_ALL_REDUCE);
    expect_exchange(s, "on the plateau", 16, EXCHANGE_SERVERS);
    expect(s, "weights across the switch", s->outcome.log[16].hash == s->outcome.log[15].hash, 1,
           1);

    problem.coord.switching.threshold = -1;
    s->plan.slow_from = 8;
    s->plan.slow_until = 24;
    run_problem(s, &problem);
    expect_exchange(s, "on a good link", 7, EXCHANGE_ALL_REDUCE);
    expect_exchange(s, "on a degraded link", 22, EXCHANGE_SERVERS);
    expect_exchange(s, "on a recovered link", problem.steps - 1, EXCHANGE_ALL_REDUCE);

    s->plan.is_slow_for_cpu = true;
    run_problem(s, &problem);
    for (uint64_t step = 0; step < problem.steps; step++)
        expect_exchange(s, "with busy CPUs", step, EXCHANGE_ALL_REDUCE);
}

/* The oracle is a run of the fastest node by itself.  Simulated evaluations are cheaper than the
 * estimate assumes, which raises both of its bounds. */
static void time_alone_is_estimated(struct scenario *s)
{
    plan_make_perfect(&s->plan, PROBLEM_LONG, 1);
    s->plan.node[0].sample_ns = 1e7;
    run(s);
    const double alone_ns = (double)s->outcome.taken_ns;

    prepare(s, PROBLEM_LONG);
    s->plan.node[1].sample_ns *= 2;
    s->plan.node[2].up.delay_ns = 30 * ms;
    add_fault(s, (struct plan_fault){.kind = PLAN_KILL, .step = 20, .victim = 3});
    run(s);
    expect(s, "least time alone over the real one", s->outcome.alone.least_ns / alone_ns, 0.9,
           1.05);
    expect(s, "most time alone over the real one", s->outcome.alone.most_ns / alone_ns, 0.95, 1.15);
}

static void auto_follows_the_link(struct scenario *s)
{
    uint64_t sync_ns;
    const uint64_t last = s->problems[PROBLEM_AUTO].steps - 1;

    prepare(s, PROBLEM_AUTO);
    run(s);
    expect_exchange(s, "auto on a fast link", last, EXCHANGE_ALL_REDUCE);
    sync_ns = s->outcome.taken_ns;
    for (uint32_t i = 0; i < NODES; i++)
        s->plan.node[i].up.delay_ns = 30 * ms;
    run(s);
    expect_exchange(s, "auto on a slow link", 0, EXCHANGE_DELTAS);
    expect(s, "workers", s->outcome.log[last].note.mode.workers, NODES, NODES);
    expect(s, "time on a slow link over that on a fast one",
           (double)s->outcome.taken_ns / (double)sync_ns, 0, 1.4);
}

/* The speeds differ too little for a third worker. */
static void auto_balances_its_rounds(struct scenario *s)
{
    static struct world_outcome first;
    struct problem problem = s->problems[PROBLEM_AUTO];

    for (uint32_t slow = 0; slow < 2; slow++) {
        uint32_t batches = 0;

        plan_make_perfect(&s->plan, PROBLEM_AUTO, 2);
        s->plan.node[1].start_ns = 1000 * ms;
        for (uint32_t i = 0; i < 2; i++) {
            s->plan.node[i].data = PLAN_DATA_RIGHT;
            s->plan.node[i].sample_ns = i == slow ? 1.4e7 : 1e7;
            s->plan.node[i].up.delay_ns = 70 * ms;
        }
        run(s);
        for (uint64_t step = 0; step < problem.steps; step++)
            batches += s->outcome.log[step].note.worker == slow;
        expect(s, "the slower node's share", batches / (double)problem.steps, 0.38, 0.46);
    }
    first = s->outcome;
    problem.coord.replay = (struct replay){first.log, problem.steps};
    run_problem(s, &problem);
    expect(s, "a replay has the same weights", s->outcome.weights_hash == first.weights_hash, 1, 1);
}

static void server_is_the_nearest_node_and_may_die(struct scenario *s)
{
    struct problem problem = s->problems[PROBLEM_SSP];

    problem.coord.strategy.servers = 1;
    for (uint32_t nearest = 0; nearest < NODES; nearest++) {
        prepare(s, PROBLEM_SSP);
        for (uint32_t i = 0; i < NODES; i++)
            s->plan.node[i].up.delay_ns = i == nearest ? ms : 50 * ms;
        run_problem(s, &problem);
        expect(s, "the server", s->outcome.server, nearest, nearest);
        add_fault(s, (struct plan_fault){
                         .kind = PLAN_KILL, .step = 25, .delay_ns = 600 * ms, .victim = nearest});
        run_problem(s, &problem);
        expect(s, "the server was replaced", s->outcome.server != nearest, 1, 1);
        expect(s, "repeated steps", (double)s->outcome.repeated, 0, 0);
    }
}

/* The coordinator fails the run if a step differs from the log. */
static void replay_repeats_a_run(struct scenario *s, uint32_t idx)
{
    static struct world_outcome first;
    struct problem problem = s->problems[idx];

    prepare(s, idx);
    s->plan.node[1].up.delay_ns = 30 * ms;
    add_fault(s, (struct plan_fault){.kind = PLAN_KILL, .step = 10});
    run(s);
    first = s->outcome;
    problem.coord.replay = (struct replay){first.log, problem.steps};
    plan_make_perfect(&s->plan, idx, 2);
    run_problem(s, &problem);
    expect(s, "a replay has the same weights", s->outcome.weights_hash == first.weights_hash, 1, 1);
}

/* The oracle checks every step.  One node is killed, and the others end with `route`. */
static void many_workers_survive_a_death(struct scenario *s, uint32_t problem, uint32_t nodes,
                                         enum coord_reduce reduce, const char *route)
{
    /* These routes forward every message many times, so one segment has to do. */
    const bool is_costly = nodes > PLAN_NODES_MAX && reduce != REDUCE_AUTO;
    char plan[ACTION_TEXT_MAX];

    plan_make_perfect(&s->plan, problem, nodes);
    s->plan.reduce = reduce;
    s->plan.full_size = nodes > PLAN_NODES_MAX;
    if (is_costly) {
        s->plan.end = PLAN_STOP;
        s->plan.end_step = 1;
    }
    add_fault(s, (struct plan_fault){.kind = PLAN_KILL,
                                     .moment = PLAN_COLLECTIVE,
                                     .step = is_costly ? 0 : 2,
                                     .skip = nodes});
    run(s);
    snprintf(plan, sizeof plan, " nodes=%u reduce=%s ", (unsigned)nodes - 1, route);
    expect(s, plan, strstr(s->outcome.last_plan, plan) != NULL, 1, 1);
    expect(s, "relayed chunks", (double)s->tally.relayed, 0, 0);
}

static void codecs_follow_every_route(struct scenario *s)
{
    many_workers_survive_a_death(s, PROBLEM_MANY_GRADIENTS, 6, REDUCE_TREE, "tree");
    many_workers_survive_a_death(s, PROBLEM_MANY_GRADIENTS, 6, REDUCE_RING, "ring");
    many_workers_survive_a_death(s, PROBLEM_MANY_DELTAS, 6, REDUCE_AUTO, "mesh");
    many_workers_survive_a_death(s, PROBLEM_MANY_CHOSEN, 66, REDUCE_AUTO, "tree");
    many_workers_survive_a_death(s, PROBLEM_MANY_DELTAS, 66, REDUCE_RING, "ring");
    /* A tree, until the death makes the group small enough. */
    many_workers_survive_a_death(s, PROBLEM_MANY_GRADIENTS, 65, REDUCE_STAR, "star");
}

bool scenarios_run(const struct problem *problems, const struct world_files *files, bool verbose)
{
    static struct scenario s;

    s.problems = problems;
    s.files = files;
    s.verbose = verbose;
    shares_follow_speed(&s, false);
    shares_follow_speed(&s, true);
    slow_node_returns_from_standby(&s);
    slow_links_leave_one_node(&s);
    recovery_is_prompt(&s, PLAN_HANG, 3);
    recovery_is_prompt(&s, PLAN_KILL, 4);
    /* The deaf side gives up after 2.5 s and falls silent, which the other notices 2.5 s later. */
    recovery_is_prompt(&s, PLAN_CUT_ONE_WAY, 5.5);
    recovery_is_prompt(&s, PLAN_LEAVE, 1);
    for (int reduce = REDUCE_AUTO; reduce <= REDUCE_RING; reduce++)
        unreachable_node_is_relayed(&s, (enum coord_reduce)reduce);
    suspension_is_no_round_trip(&s);
    ring_is_reproducible(&s);
    ring_replaces_foreign_state(&s);
    tree_spreads_its_traffic(&s);
    resuming_loses_no_work(&s, PROBLEM_LONG);
    resuming_loses_no_work(&s, PROBLEM_STOPS);
    switch_fires_and_returns(&s);
    time_alone_is_estimated(&s);
    auto_follows_the_link(&s);
    auto_balances_its_rounds(&s);
    server_is_the_nearest_node_and_may_die(&s);
    for (uint32_t problem = PROBLEM_PERIOD; problem <= PROBLEM_AUTO; problem++)
        replay_repeats_a_run(&s, problem);
    codecs_follow_every_route(&s);
    churn_run(&s);
    slow_coordinator_run(&s);
    return !s.failed;
}
