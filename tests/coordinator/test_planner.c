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

/* Node i has a host of its own in zone `zones[i]`, whose link takes 1 s for a vector. */
static uint32_t place_in_zones(const char *zones)
{
    uint32_t count = 0;

    for (; zones[count]; count++) {
        nodes[count].place[LAYOUT_HOST] = (uint16_t)count;
        nodes[count].place[LAYOUT_ZONE] = (uint16_t)(zones[count] - '0');
        nodes[count].shared_bytes_per_s[LAYOUT_ZONE] = problem.vector_bytes;
    }
    return count;
}

START_TEST(planner__a_zone_gets_consecutive_ranks_and_whole_subtrees)
{
    static const struct {
        const char *zones;
        uint32_t leaves, expected[3];
    } cases[] = {{"01010101", 32, {16, 16}},
                 {"01101011", 32, {24, 8}}, /* the zone with two subtrees owns all of the vector */
                 {"010101", 32, {16, 16}},
                 {"011011", 24, {16, 8}},
                 {"012012012", 32, {16, 8, 8}}};
    uint32_t zone_leaves[9] = {0}, run = 0;

    reset(cases[_i].leaves);
    problem.use_all_nodes = true;
    planner_choose(&problem, nodes, place_in_zones(cases[_i].zones), &plan);
    for (uint32_t i = 0; i < plan.size; i++) {
        run += i > 0 && plan.ranks[i].place[LAYOUT_ZONE] != plan.ranks[i - 1].place[LAYOUT_ZONE];
        zone_leaves[run] += plan.ranks[i].leaves;
    }
    ck_assert_mem_eq(zone_leaves, cases[_i].expected, sizeof cases[_i].expected);
    ck_assert_int_eq(plan.schedule, ROUTE_MESH);
}
END_TEST

/* The second zone saves 0.8 s of 1.6 s, or 1.6 s of 3.2 s, and one crossing costs 1 s. */
START_TEST(planner__a_second_zone_is_used_if_it_repays_one_crossing)
{
    reset(_i == 0 ? 64 : 128);
    planner_choose(&problem, nodes, place_in_zones("01010101"), &plan);
    ck_assert_uint_eq(plan.size, _i == 0 ? 4 : 8);
    for (uint32_t i = 0; i < 4; i++)
        ck_assert_uint_eq(plan.ranks[i].place[LAYOUT_ZONE], plan.ranks[0].place[LAYOUT_ZONE]);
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

static void place_randomly(struct planner_node *node, uint64_t *state)
{
    node->place[LAYOUT_HOST] = (uint16_t)random_below(state, 12);
    node->place[LAYOUT_ZONE] = node->place[LAYOUT_HOST] % 3;
    node->shared_bytes_per_s[random_below(state, LAYOUT_LEVELS)] =
        (double)(UINT64_C(1) << random_below(state, 64));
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
            if (run % 5 == 4)
                place_randomly(&nodes[i], &state);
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
    tcase_add_loop_test(tcase, planner__a_zone_gets_consecutive_ranks_and_whole_subtrees, 0, 5);
    tcase_add_loop_test(tcase, planner__a_second_zone_is_used_if_it_repays_one_crossing, 0, 2);
    tcase_add_test(tcase, planner__any_measurements_give_a_valid_plan);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
