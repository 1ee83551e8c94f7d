/* SPDX-License-Identifier: MIT */
#include <check.h>
#include <stdlib.h>

#include "tests/cluster/random.h"
#include <coordinator/job/planner.h>

static struct planner_problem problem;
static struct planner_node nodes[ROUTE_RANKS_MAX];
static struct step_plan plan;

/* Equal nodes on a gigabit network, 100 ms a leaf, 1 MB of gradients. */
static void reset(uint32_t leaves)
{
    problem = (struct planner_problem){
        .leaves = leaves, .vector_bytes = 1e6, .schedule = ROUTE_SCHEDULES, .correction = 1};
    for (uint32_t i = 0; i < ROUTE_RANKS_MAX; i++)
        nodes[i] = (struct planner_node){
            .id = i, .threads = 1, .leaf_ns = 1e8, .rtt_ns = 2e5, .rate_bps = 1.25e8};
}

static uint32_t share_of(uint32_t id)
{
    for (uint32_t i = 0; i < plan.size; i++)
        if (plan.ranks[i].id == id)
            return plan.ranks[i].leaves;
    return 0;
}

START_TEST(planner__shares_follow_speed_and_threads)
{
    reset(24);
    nodes[1].leaf_ns /= 2;
    nodes[2].threads = 3;
    planner_choose(&problem, nodes, 3, &plan);
    for (uint32_t i = 0; i < 3; i++)
        ck_assert_uint_eq(share_of(i), 4 * (i + 1));
}
END_TEST

START_TEST(planner__a_node_that_slows_the_step_is_left_out_unless_all_are_wanted)
{
    reset(16);
    nodes[1].leaf_ns *= _i == 0 ? 100 : 1;
    nodes[1].rate_bps /= _i == 1 ? 1000 : 1;
    nodes[1].rtt_ns *= _i == 2 ? 1e4 : 1;
    planner_choose(&problem, nodes, 5, &plan);
    for (uint32_t i = 0; i < 5; i++)
        ck_assert_uint_eq(share_of(i), i == 1 ? 0 : 4);
    problem.use_all_nodes = true;
    planner_choose(&problem, nodes, 5, &plan);
    ck_assert_uint_gt(share_of(1), 0);
}
END_TEST

START_TEST(planner__one_node_trains_alone_when_the_exchange_costs_more_than_it_saves)
{
    reset(8);
    problem.vector_bytes = 1e9;
    planner_choose(&problem, nodes, 8, &plan);
    ck_assert_uint_eq(plan.size, 1);
}
END_TEST

static void expect_valid(uint32_t count)
{
    bool used[ROUTE_RANKS_MAX] = {false};
    uint32_t leaves = 0;

    for (uint32_t i = 0; i < plan.size; i++) {
        const struct planner_node *rank = &plan.ranks[i];

        ck_assert(rank->leaves > 0 && rank->id < count && !used[rank->id]);
        used[rank->id] = true;
        leaves += rank->leaves;
        /* A ring's bits follow its shares, so measurements must not change them. */
        if (plan.schedule == ROUTE_RING)
            ck_assert_uint_eq(rank->leaves, (problem.leaves + plan.size - 1 - i) / plan.size);
    }
    ck_assert_uint_eq(leaves, problem.leaves);
    ck_assert_int_eq(plan.schedule == ROUTE_RING, problem.schedule == ROUTE_RING);
    if (plan.size > ROUTE_FULL_MAX)
        ck_assert(plan.schedule == ROUTE_TREE || plan.schedule == ROUTE_RING);
    else if (problem.schedule != ROUTE_SCHEDULES)
        ck_assert_int_eq(plan.schedule, problem.schedule);
    if (problem.use_all_nodes)
        ck_assert_uint_eq(plan.size, count < leaves ? count : leaves);
}

START_TEST(planner__any_measurements_give_a_valid_plan)
{
    uint64_t state = random_seed();

    for (int run = 0; run < 300; run++) {
        const uint32_t count = run < 6 ? ROUTE_RANKS_MAX : 1 + (uint32_t)random_below(&state, 80);

        reset(1 + (uint32_t)random_below(&state, run < 100 ? 4096 : 40));
        problem.schedule = (enum route_schedule)(run % (ROUTE_SCHEDULES + 1));
        problem.use_all_nodes = random_below(&state, 2);
        for (uint32_t i = 0; i < count; i++) {
            nodes[i].threads = 1u << random_below(&state, 8);
            nodes[i].leaf_ns = (double)(UINT64_C(1) << random_below(&state, 64));
            nodes[i].apply_ns = (double)(UINT64_C(1) << random_below(&state, 64));
            nodes[i].rate_bps = (double)(UINT64_C(1) << random_below(&state, 64));
        }
        planner_choose(&problem, nodes, count, &plan);
        expect_valid(count);
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("planner");
    TCase *tcase = tcase_create("planner");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tcase, planner__shares_follow_speed_and_threads);
    tcase_add_loop_test(
        tcase, planner__a_node_that_slows_the_step_is_left_out_unless_all_are_wanted, 0, 3);
    tcase_add_test(tcase,
                   planner__one_node_trains_alone_when_the_exchange_costs_more_than_it_saves);
    tcase_add_test(tcase, planner__any_measurements_give_a_valid_plan);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
