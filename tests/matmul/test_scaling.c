/* SPDX-License-Identifier: MIT */
/* The virtual time and the traffic of a large product in the planner's own tiles. */
#include "world.h"

#include <coordinator/dispatch/block_plan.h>

#include <check.h>
#include <stdio.h>
#include <stdlib.h>

enum { ORDER = 4096, MATRIX_LEN = ORDER * ORDER * sizeof(float) };

static struct scenario scenario;
static struct outcome outcome;

/* A and B take 5.4 s on the coordinator's link, so no cluster can be 7.5 times as fast as this. */
static const double one_node_s = 40;

static void set_race(uint32_t nodes)
{
    const struct block block = {.batch = 1, .m = ORDER, .n = ORDER, .k = ORDER};
    const struct tiling tiling = plan_exact(&block);
    const struct block slice = {.batch = 1, .m = tiling.m, .n = tiling.n, .k = tiling.slice};
    const double slices = block_flops(&block) / block_flops(&slice);

    scenario = scenario_plain(nodes, block, tiling);
    scenario.requests[0].skips_arithmetic = true;
    scenario.link.rate_bps = 200 * megabit;
    for (uint32_t i = 0; i < nodes; i++)
        scenario.nodes[i].cost_ns = one_node_s * 1e9 / (slices * block_cost(&slice));
}

static void expect_speedup(double least)
{
    world_run(&scenario, &outcome);
    ck_assert_msg(outcome.code == EXIT_DONE, "code %d: %s", outcome.code, outcome.text);
    const double taken_s = (double)(outcome.status.end_ns - outcome.status.begun_ns) / 1e9;
    fprintf(stderr, "%s: nodes=%u speedup=%.2f link_bytes=%.2f\n", tcase_name(),
            scenario.nodes_count, one_node_s / taken_s,
            (double)outcome.link_bytes / (3 * MATRIX_LEN));
    ck_assert_double_ge(one_node_s / taken_s, least);
}

START_TEST(scaling__more_nodes_are_faster_and_operands_leave_once)
{
    const struct {
        uint32_t nodes;
        double speedup;
    } cases[] = {{1, 0.95}, {4, 3.2}, {8, 4.5}, {16, 4.5}};

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        set_race(cases[i].nodes);
        expect_speedup(cases[i].speedup);
        ck_assert_double_le((double)outcome.link_bytes / (3 * MATRIX_LEN), 1.3);
    }
}
END_TEST

/* In the next three tests, eight nodes with a handicap still beat what four could do at best. */
START_TEST(scaling__a_slow_node_gets_less_work)
{
    set_race(8);
    scenario.nodes[2].cost_ns *= 4;
    expect_speedup(4);
}
END_TEST

START_TEST(scaling__tiles_leave_a_node_that_slows_down)
{
    set_race(8);
    scenario_add_fault(&scenario,
                       (struct fault_plan){MISHAP_SLOW_DOWN, .victim = 2, .progress = 0.2});
    expect_speedup(4);
}
END_TEST

START_TEST(scaling__a_killed_node_does_not_hold_up_its_peers)
{
    set_race(8);
    scenario_add_fault(&scenario, (struct fault_plan){MISHAP_KILL, .victim = 2, .progress = 0.3});
    expect_speedup(4);
}
END_TEST

/* It first waits a few seconds for that peer, so the bound is only the one for four nodes. */
START_TEST(scaling__the_coordinator_fills_in_for_a_slow_peer_link)
{
    set_race(8);
    scenario.nodes[2].peer_bps = scenario.link.rate_bps / 50;
    expect_speedup(3.5);
}
END_TEST

/* Each of four nodes needs half of A and half of B, which takes 10.8 s. */
START_TEST(scaling__nodes_without_peer_links_still_help)
{
    set_race(4);
    for (uint32_t i = 0; i < 4; i++)
        scenario.nodes[i].is_isolated = true;
    expect_speedup(2.5);
}
END_TEST

START_TEST(scaling__a_small_product_does_not_wait_for_a_large_one)
{
    struct request_plan *small = &scenario.requests[1];

    set_race(2);
    scenario.is_service = true;
    scenario.requests_count = 2;
    *small = (struct request_plan){.block = {.batch = 1, .m = 500, .n = 500, .k = 500},
                                   .where = OPERATION_NODES,
                                   .contents = {3, 4},
                                   .skips_arithmetic = true,
                                   .start_ns = 4 * second};
    world_run(&scenario, &outcome);
    ck_assert_int_eq(outcome.code, EXIT_DONE);
    ck_assert_uint_gt(outcome.requests[0].end_ns, 20 * second);
    ck_assert_uint_lt(outcome.requests[1].end_ns - small->start_ns, 2 * second);
}
END_TEST

START_TEST(scaling__a_run_that_waits_for_its_link_stores_tiles_as_it_goes)
{
    const struct request_plan *plan = &scenario.requests[0];

    set_race(1);
    scenario.nodes[0].cost_ns /= 20;
    scenario_add_fault(&scenario, (struct fault_plan){MISHAP_STOP, .progress = 0.6});
    world_run(&scenario, &outcome);
    ck_assert_int_eq(outcome.code, EXIT_STOPPED);
    ck_assert_uint_ge(outcome.requests[0].tiles, tiling_count(&plan->block, plan->tiling) / 3);
}
END_TEST

/* A million embeddings on gigabit are 300 times as much work for one machine as for the link. */
START_TEST(scaling__a_search_keeps_sixteen_nodes_busy)
{
    const struct block block = {.op = BLOCK_SEARCH,
                                .transposed[BLOCK_B] = true,
                                .symmetric = true,
                                .batch = 1,
                                .m = 50000,
                                .n = 50000,
                                .k = 64,
                                .search.top = 10};

    scenario = scenario_plain(16, block, plan_exact(&block));
    scenario.requests[0].skips_arithmetic = true;
    scenario.requests[0].contents[BLOCK_B] = scenario.requests[0].contents[BLOCK_A];
    scenario.link.rate_bps = (uint64_t)(8 * 300 * (double)block_len(&block, BLOCK_A) / one_node_s);
    for (uint32_t i = 0; i < 16; i++)
        scenario.nodes[i].cost_ns = one_node_s * 1e9 / block_cost(&block);
    expect_speedup(13);
    /* With rows this short, the bounds add 0.4 of the matrix. */
    ck_assert_double_le((double)outcome.requests[0].coordinator_bytes,
                        1.5 * (double)block_len(&block, BLOCK_A));
}
END_TEST

START_TEST(scaling__seventy_nodes_share_a_product)
{
    const struct block block = {.batch = 1, .m = 768, .n = 768, .k = 600};

    scenario = scenario_plain(70, block, (struct tiling){1, 64, 64, 300, 0});
    scenario_add_fault(&scenario, (struct fault_plan){MISHAP_KILL, .victim = 65, .progress = 0.1});
    world_run(&scenario, &outcome);
    ck_assert_int_eq(outcome.code, EXIT_DONE);
    ck_assert_uint_gt(outcome.requests[0].peer_bytes, outcome.requests[0].coordinator_bytes);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("scaling");
    TCase *tcase = tcase_create("scaling");
    SRunner *runner = srunner_create(suite);

    tcase_add_test(tcase, scaling__more_nodes_are_faster_and_operands_leave_once);
    tcase_add_test(tcase, scaling__a_slow_node_gets_less_work);
    tcase_add_test(tcase, scaling__tiles_leave_a_node_that_slows_down);
    tcase_add_test(tcase, scaling__a_killed_node_does_not_hold_up_its_peers);
    tcase_add_test(tcase, scaling__the_coordinator_fills_in_for_a_slow_peer_link);
    tcase_add_test(tcase, scaling__nodes_without_peer_links_still_help);
    tcase_add_test(tcase, scaling__a_small_product_does_not_wait_for_a_large_one);
    tcase_add_test(tcase, scaling__a_run_that_waits_for_its_link_stores_tiles_as_it_goes);
    tcase_add_test(tcase, scaling__a_search_keeps_sixteen_nodes_busy);
    tcase_add_test(tcase, scaling__seventy_nodes_share_a_product);
    tcase_set_timeout(tcase, 3000);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
