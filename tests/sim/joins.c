/* SPDX-License-Identifier: MIT */
#include "joins.h"

#include "scenario.h"

#include <math.h>

static const uint64_t gigabit = 1000000000, slow_bps = 2000000;

enum { JOIN_STEP = 4 };

struct join {
    uint32_t problem;
    double step_ms;    /* of one node alone */
    double idle_max_s; /* below a step or round; the newcomer's state would take 1.4 s or more */
};

static const struct join joins[] = {
    {PROBLEM_JOIN_BF16, 4200, 0.8},    {PROBLEM_JOIN_INT8, 2100, 0.5},
    {PROBLEM_JOIN_TOPK, 1500, 0.8},    {PROBLEM_JOIN_KEEP, 2400, 0.8},
    {PROBLEM_JOIN_OVERLAP, 2100, 0.5}, {PROBLEM_JOIN_ALL, 1200, 0.5},
    {PROBLEM_JOIN_PERIOD, 1050, 0.8},  {PROBLEM_JOIN_AUTO, 500, 0.5}};

/* The nodes after the first `present` join late, on slow links. */
static void prepare_join(struct scenario *s, const struct problem *problem, const struct join *join,
                         uint32_t present, uint32_t nodes)
{
    const double samples = schedule_step(&problem->coord.schedule, 0).slice.count;

    plan_make_perfect(&s->plan, join->problem, nodes);
    s->plan.use_all_nodes = false;
    s->plan.reports_exits = true;
    s->plan.nodes = present;
    for (uint32_t i = 0; i < nodes; i++) {
        s->plan.node[i].sample_ns = join->step_ms * 1e6 / samples;
        s->plan.node[i].data = PLAN_DATA_RIGHT;
        s->plan.node[i].start_step = i < present ? 0 : JOIN_STEP;
        set_rate(s, i, i < present ? gigabit : slow_bps);
    }
}

static void expect_ranks(struct scenario *s, const struct problem *problem, uint32_t ranks)
{
    expect(s, "ranks after a join", s->outcome.steps[problem->steps - 1].ranks, ranks, ranks);
}

/* From the newcomers' start until they have all finished a segment as ranks. */
static double longest_idle_s(const struct scenario *s, const struct problem *problem)
{
    const struct world_step *steps = s->outcome.steps;
    double longest = 0;

    for (size_t i = JOIN_STEP; i < problem->steps && steps[i - 1].ranks < s->plan.processes; i++)
        longest = fmax(longest, (double)steps[i].idle_ns / 1e9);
    return longest;
}

static void expect_smooth_join(struct scenario *s, const struct problem *problem,
                               const struct join *join)
{
    run_problem(s, problem);
    expect_ranks(s, problem, s->plan.processes);
    expect(s, "snapshots loaded for a join", (double)s->outcome.loads, 0, 0);
    expect(s, "longest wait of a rank in a join", longest_idle_s(s, problem), 0, join->idle_max_s);
}

/* The newcomer or a rank that feeds it is killed or cut off, in the state or in the totals. */
static void join_survives_failures(struct scenario *s, const struct problem *problem,
                                   const struct join *join)
{
    for (uint32_t i = 0; i < 2; i++) {
        const bool hits_rank = (i + join->problem) % 2;

        prepare_join(s, problem, join, 2, 3);
        add_fault(s, (struct plan_fault){.kind = i == 0 ? PLAN_RESTART : PLAN_PARTITION,
                                         .moment = PLAN_LOAD,
                                         .skip = 40,
                                         .delay_ns = (i + join->problem) % 3 * 900 * ms,
                                         .spares_receiver = hits_rank,
                                         .victim = 1,
                                         .length_ns = 4000 * ms});
        run_problem(s, problem);
        expect_ranks(s, problem, 3);
        if (!hits_rank) {
            expect(s, "longest wait of a rank in a failed join", longest_idle_s(s, problem), 0,
                   fmax(join->idle_max_s, join->step_ms / 1000));
        }
    }
}

/* Three nodes have two workers each, so only three more together gain anything. */
static void newcomers_join_together(struct scenario *s, const struct problem *problem,
                                    const struct join *join)
{
    prepare_join(s, problem, join, 3, 6);
    s->plan.node[5].start_step = JOIN_STEP + 6;
    expect_smooth_join(s, problem, join);
}

/* The coordinator's link is too slow for the totals, though the nodes' own links are not. */
static void newcomer_is_fed_by_its_peers(struct scenario *s, const struct problem *problem,
                                         const struct join *join)
{
    prepare_join(s, problem, join, 2, 3);
    set_rate(s, 2, gigabit);
    s->plan.coordinator_link.rate_bps = slow_bps / 4;
    run_problem(s, problem);
    expect_ranks(s, problem, 3);
    expect(s, "state sent by the coordinator", (double)s->outcome.forwarded_bytes, 0, 0);
}

static void unreachable_newcomer_is_fed_by_the_coordinator(struct scenario *s,
                                                           const struct problem *problem,
                                                           const struct join *join)
{
    prepare_join(s, problem, join, 2, 3);
    s->plan.node[2].unreachable = 3;
    run_problem(s, problem);
    expect_ranks(s, problem, 3);
    expect(s, "snapshots loaded for a relayed join", (double)s->outcome.loads, 0, 0);
}

/* A node that trains alone uses all-reduce, whose totals the newcomer could never keep up with. */
static void auto_adapts_to_a_newcomer(struct scenario *s, const struct problem *problem,
                                      const struct join *join)
{
    static struct world_outcome first;
    struct problem replay = *problem;

    prepare_join(s, problem, join, 1, 2);
    expect_smooth_join(s, problem, join);
    first = s->outcome;
    replay.coord.replay = (struct replay){first.log, problem->steps};
    plan_make_perfect(&s->plan, join->problem, 1);
    run_problem(s, &replay);
    expect(s, "a replay of a join has the same weights",
           s->outcome.weights_hash == first.weights_hash, 1, 1);
}

bool joins_run(const struct world_files *files, bool verbose)
{
    static struct scenario scenario;
    static struct problem problem;
    struct scenario *s = &scenario;

    s->files = files;
    s->verbose = verbose;
    for (const struct join *join = joins; join < joins + sizeof joins / sizeof *joins; join++) {
        problem_open(&problem, join->problem, s->files->right);
        prepare_join(s, &problem, join, 2, 3);
        expect_smooth_join(s, &problem, join);
        join_survives_failures(s, &problem, join);
        newcomer_is_fed_by_its_peers(s, &problem, join);
        if (join->problem == PROBLEM_JOIN_INT8 || join->problem == PROBLEM_JOIN_ALL)
            unreachable_newcomer_is_fed_by_the_coordinator(s, &problem, join);
        if (join->problem == PROBLEM_JOIN_TOPK)
            newcomers_join_together(s, &problem, join);
        if (join->problem == PROBLEM_JOIN_AUTO)
            auto_adapts_to_a_newcomer(s, &problem, join);
        problem_close(&problem);
    }
    return !s->failed;
}
