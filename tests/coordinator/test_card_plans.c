/* SPDX-License-Identifier: MIT */
#include <check.h>
#include <math.h>
#include <stdlib.h>

#include "tests/cluster/random.h"
#include <coordinator/job/planner.h>
#include <coordinator/train/card_speed.h>

enum { NODES_MAX = 6, TRIALS = 2000 };

static struct planner_problem problem;
static struct step_plan plan;

static struct planner_node cpus(uint32_t id, double leaf_ns)
{
    return (struct planner_node){
        .id = id, .threads = 1, .leaf_ns = leaf_ns, .rtt_ns = 5e4, .rate_bps = 5e9};
}

static struct planner_node card(uint32_t id, struct card_costs costs)
{
    struct planner_node node = cpus(id, (double)costs.leaf_ns);

    node.fixed_ns = (double)costs.fixed_ns;
    node.alone_step_ns = (double)costs.step_ns;
    return node;
}

static void reset(uint32_t leaves)
{
    problem = (struct planner_problem){
        .leaves = leaves, .vector_bytes = 1e6, .schedule = ROUTE_SCHEDULES, .correction = 1};
}

static uint32_t share_of(uint32_t id)
{
    for (uint32_t i = 0; i < plan.size; i++)
        if (plan.ranks[i].id == id)
            return plan.ranks[i].leaves;
    return 0;
}

START_TEST(planner__the_card_that_is_fastest_alone_trains_alone)
{
    struct planner_node nodes[] = {cpus(0, 2e5), card(1, (struct card_costs){500000, 1000, 90000}),
                                   card(2, (struct card_costs){900000, 2000, 40000})};

    reset(8);
    planner_choose(&problem, nodes, 3, &plan);
    ck_assert_uint_eq(share_of(2), 8);
    ck_assert_double_eq_tol(plan.step_ns, 40000, 1);
    problem.use_all_nodes = true;
    planner_choose(&problem, nodes, 3, &plan);
    ck_assert_uint_eq(plan.size, 3);
    ck_assert_double_gt(plan.compute_ns, 900000);
}
END_TEST

START_TEST(planner__unequal_cards_share_by_their_speed)
{
    struct planner_node nodes[] = {card(0, (struct card_costs){500000, 3000000, 384000000}),
                                   card(1, (struct card_costs){500000, 1000000, 128000000})};

    reset(128);
    planner_choose(&problem, nodes, 2, &plan);
    ck_assert_uint_eq(share_of(0), 32);
    ck_assert_uint_eq(share_of(1), 96);
    ck_assert_double_eq_tol(plan.compute_ns, 96e6 + 2 * 5e5, 1); /* subtrees of 64 and 32 */
}
END_TEST

/* The even load, 85 and 43, would give each card four subtrees. */
START_TEST(planner__cards_get_few_subtrees)
{
    struct planner_node nodes[] = {card(0, (struct card_costs){15000000, 1000000, 140000000}),
                                   card(1, (struct card_costs){15000000, 2000000, 280000000})};

    reset(128);
    planner_choose(&problem, nodes, 2, &plan);
    ck_assert_uint_eq(plan.size, 2);
    ck_assert_double_eq_tol(plan.compute_ns, 96e6 + 2 * 15e6, 1);
}
END_TEST

START_TEST(planner__a_card_with_slow_copies_does_not_spoil_a_plan_of_cpus)
{
    struct planner_node nodes[] = {card(0, (struct card_costs){900000000, 1000, 900000000}),
                                   cpus(1, 1e8), cpus(2, 1e8)};

    reset(8);
    planner_choose(&problem, nodes, 3, &plan);
    ck_assert_uint_eq(share_of(1), 4);
    ck_assert_uint_eq(share_of(2), 4);
}
END_TEST

/* Between 1 and the limit, with every order of magnitude equally likely. */
static double draw(uint64_t *random, double limit)
{
    return pow(limit, (double)(random_next(random) % 1000) / 1000);
}

static struct planner_node draw_node(uint64_t *random, uint32_t id)
{
    const double leaf_ns = 1e3 * draw(random, 1e4), fixed_ns = 1e5 * draw(random, 100);
    const double step_ns = problem.leaves * leaf_ns + 2e4 * draw(random, 10);

    if (random_next(random) % 2)
        return cpus(id, 30 * leaf_ns);
    return card(id, (struct card_costs){(uint64_t)fixed_ns, (uint64_t)leaf_ns, (uint64_t)step_ns});
}

/* The planner keeps a simpler plan that is up to 2 % slower than a later candidate. */
START_TEST(planner__a_further_node_never_slows_the_step)
{
    for (uint64_t seed = 1; seed <= TRIALS; seed++) {
        struct planner_node nodes[NODES_MAX];
        double before_ns = (double)INFINITY;
        uint64_t random = seed;

        reset((uint32_t)draw(&random, 256));
        for (uint32_t count = 1; count <= NODES_MAX; count++) {
            uint32_t leaves = 0;

            nodes[count - 1] = draw_node(&random, count);
            planner_choose(&problem, nodes, count, &plan);
            for (uint32_t i = 0; i < plan.size; i++) {
                ck_assert(plan.ranks[i].leaves > 0);
                leaves += plan.ranks[i].leaves;
            }
            ck_assert_msg(leaves == problem.leaves && plan.step_ns <= 1.021 * before_ns,
                          "seed %d, %u nodes: %g ns after %g", (int)seed, count, plan.step_ns,
                          before_ns);
            before_ns = plan.step_ns;
        }
    }
}
END_TEST

/* ---------- measurements ---------- */

static const struct card_costs opened = {.fixed_ns = 600, .leaf_ns = 50, .step_ns = 40};
static const struct timed_share whole = {.leaves = 8, .subtrees = 1, .lanes = 4};

static struct card_speed speed_in_use(void)
{
    struct card_speed speed = {.is_new = false};

    ck_assert(card_speed_on_status(&speed, &(struct status){.card = opened}));
    ck_assert(!card_speed_on_status(&speed, &(struct status){.card = opened}));
    return speed;
}

START_TEST(card_speed__times_from_before_the_card_do_not_count)
{
    const struct status status = {.card = opened, .leaf_ns = 99999};
    struct card_speed speed = {.is_new = false};

    card_speed_on_status(&speed, &status);
    card_speed_on_steps(&speed, &status, whole);
    card_speed_on_rehearsal(&speed, &status, whole);
    ck_assert_uint_eq(card_speed_costs(&speed).fixed_ns, opened.fixed_ns);
    ck_assert(card_speed_on_status(&speed, &(struct status){.leaf_ns = 1}));
    ck_assert(!card_speed_has_card(&speed));
}
END_TEST

START_TEST(card_speed__steps_with_peers_and_alone_are_measured_apart)
{
    const struct status series = {.leaf_ns = 200, .apply_ns = 1, .series_step_ns = 400};
    struct card_speed speed = speed_in_use();

    card_speed_on_steps(&speed, &(struct status){.leaf_ns = 1000, .apply_ns = 7}, whole);
    ck_assert_uint_eq(card_speed_costs(&speed).fixed_ns, 2 * opened.fixed_ns);
    ck_assert_uint_eq(card_speed_costs(&speed).leaf_ns, 2 * opened.leaf_ns);
    card_speed_on_steps(&speed, &series, whole);
    ck_assert_uint_eq(card_speed_costs(&speed).step_ns, opened.step_ns); /* once is an accident */
    card_speed_on_steps(&speed, &series, whole);
    ck_assert_uint_eq(card_speed_costs(&speed).step_ns, 400);
    ck_assert_uint_eq(card_speed_costs(&speed).fixed_ns, 2 * opened.fixed_ns);
    ck_assert_double_eq_tol(speed.apply_ns, 7, 1e-9);
}
END_TEST

START_TEST(card_speed__a_rehearsal_shows_a_busy_card_and_its_recovery)
{
    struct card_speed speed = speed_in_use();

    card_speed_on_rehearsal(&speed, &(struct status){.leaf_ns = 5000}, whole);
    ck_assert_uint_eq(card_speed_costs(&speed).step_ns, 10 * opened.step_ns);
    card_speed_on_rehearsal(&speed, &(struct status){.leaf_ns = 10}, whole);
    ck_assert_uint_eq(card_speed_costs(&speed).step_ns, opened.step_ns);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("card_plans");
    TCase *tcase = tcase_create("card_plans");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tcase, planner__the_card_that_is_fastest_alone_trains_alone);
    tcase_add_test(tcase, planner__unequal_cards_share_by_their_speed);
    tcase_add_test(tcase, planner__cards_get_few_subtrees);
    tcase_add_test(tcase, planner__a_card_with_slow_copies_does_not_spoil_a_plan_of_cpus);
    tcase_add_test(tcase, planner__a_further_node_never_slows_the_step);
    tcase_add_test(tcase, card_speed__times_from_before_the_card_do_not_count);
    tcase_add_test(tcase, card_speed__steps_with_peers_and_alone_are_measured_apart);
    tcase_add_test(tcase, card_speed__a_rehearsal_shows_a_busy_card_and_its_recovery);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
