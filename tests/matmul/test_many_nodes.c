/* SPDX-License-Identifier: MIT */
/* Virtual times and traffic in large clusters of modelled nodes. */
#include "model/model.h"

#include <cluster/proto/panels.h>
#include <coordinator/dispatch/panels/receiver_limit.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { TOP = 10 };

static struct block search_of(uint64_t rows, uint64_t values)
{
    return (struct block){.op = BLOCK_SEARCH,
                          .transposed[BLOCK_B] = true,
                          .symmetric = true,
                          .batch = 1,
                          .m = rows,
                          .n = rows,
                          .k = values,
                          .search.top = TOP};
}

static struct model_outcome run(struct scenario scenario)
{
    return model_run(&scenario, &(struct model_costs){.now_ns = NULL});
}

/* Of the K best among t tiles of a row, the last tile has K / t. */
static double sequential_result_len(const struct scenario *scenario)
{
    const struct request_plan *plan = &scenario->requests[0];
    double matches = 0;

    for (uint64_t tiles = 1; (tiles - 1) * plan->tiling.n < plan->block.n; tiles++)
        matches += (double)plan->block.m * TOP / (double)tiles;
    return matches * sizeof(struct match);
}

START_TEST(many_nodes__return_at_most_twice_the_matches_of_a_sequential_search)
{
    const uint32_t counts[] = {1, 16, 256};
    const struct scenario scenario = model_scenario(counts[_i], 1, search_of(60000, 64));
    const struct model_outcome outcome = run(scenario);

    ck_assert_double_ge((double)outcome.result_bytes, sequential_result_len(&scenario));
    ck_assert_double_le((double)outcome.result_bytes, 2 * sequential_result_len(&scenario));
}
END_TEST

/* Ten million rows have such tiles.  Their bounds do not fit one message. */
START_TEST(many_nodes__large_tiles_have_bounds)
{
    struct scenario scenario = model_scenario(8, 1, search_of(340000, 8));

    scenario.requests[0].tiling.m = scenario.requests[0].tiling.n = 17000;
    ck_assert_double_le((double)run(scenario).result_bytes, 2 * sequential_result_len(&scenario));
}
END_TEST

START_TEST(many_nodes__keep_their_bounds)
{
    struct scenario scenario = model_scenario(16, 1, search_of(200000, 16));
    struct request_plan *plan = &scenario.requests[0];

    plan->block.search.top = 1;
    plan->tiling.m = plan->tiling.n = 2000;
    const struct model_outcome outcome = run(scenario);
    const uint64_t all_bounds_len = outcome.tiles * 2 * plan->tiling.m * sizeof(float);
    ck_assert_uint_lt(outcome.sent_bytes - outcome.panel_bytes, all_bounds_len / 2);
}
END_TEST

START_TEST(many_nodes__do_not_slow_a_search_whose_link_is_the_limit)
{
    double best_s = (double)INFINITY;

    for (uint32_t nodes = 1; nodes <= 256; nodes *= 4) {
        const double seconds = run(model_scenario(nodes, 1, search_of(60000, 64))).seconds;

        ck_assert_msg(seconds < 1.1 * best_s, "%u nodes take %g s, and fewer %g s", nodes, seconds,
                      best_s);
        best_s = fmin(best_s, seconds);
    }
}
END_TEST

static const struct {
    uint32_t threads;
    struct block block;
} products[] = {
    {4, {.m = 4096, .n = 4096, .k = 4096}},
    {4, {.m = 8192, .n = 8192, .k = 8192}},
    {1, {.m = 8192, .n = 8192, .k = 2048}},
    {4, {.m = 2048, .n = 2048, .k = 32768}},
    {4, {.m = 5000, .n = 3000, .k = 6000}},
    {4, {.m = 30000, .n = 1000, .k = 2000}},
    {4, {.m = 6144, .n = 6144, .k = 6144, .symmetric = true}},
};

/* It takes every count up to a thread for each tile, and then doubles the count. */
START_TEST(many_nodes__do_not_slow_a_product_whose_link_is_the_limit)
{
    const uint32_t threads = products[_i].threads;
    struct block block = products[_i].block;
    double best_s = (double)INFINITY;

    block.batch = 1;
    block.exact = block.transposed[BLOCK_B] = true;
    for (uint32_t nodes = 1; nodes <= 256;) {
        const struct model_outcome outcome = run(model_scenario(nodes, threads, block));

        ck_assert_msg(outcome.seconds < 1.08 * best_s, "%u nodes take %g s, and fewer %g s", nodes,
                      outcome.seconds, best_s);
        best_s = fmin(best_s, outcome.seconds);
        nodes += (uint64_t)nodes * threads < outcome.tiles ? 1 : nodes;
    }
}
END_TEST

/* The link takes 800 parts in a tick.  One receiver takes as many, or else an eighth of that. */
START_TEST(many_nodes__wait_for_two_receivers_only_if_those_fill_the_link)
{
    const uint64_t ticks = 100, tick_ns = second / 10, link_parts = 800;
    const uint64_t receiver_parts = _i == 0 ? link_parts : link_parts / 8;
    struct link_meter link = {.peak = (double)(link_parts * PANEL_PART_LEN) / (double)tick_ns};
    struct receiver_limit limit;

    receiver_limit_init(&limit);
    receiver_limit_restart(&limit, &link, 0);
    for (uint64_t tick = 1; tick <= ticks; tick++) {
        const uint64_t parts = receiver_limit_of(&limit) * receiver_parts;

        link.all_delivered += parts < link_parts ? parts : link_parts;
        receiver_limit_narrow(&limit, &link, true, tick * tick_ns);
    }
    ck_assert_uint_eq(receiver_limit_of(&limit), _i == 0 ? 2 : 8);
    ck_assert_uint_ge(link.all_delivered, ticks * link_parts * 95 / 100);
}
END_TEST

START_TEST(many_nodes__repeat_few_tiles_when_all_slow_down)
{
    struct scenario scenario = model_scenario(128, 1, search_of(300000, 16));

    scenario.requests[0].block.search.top = 1;
    for (uint32_t i = 0; i < scenario.nodes_count; i++)
        scenario.nodes[i].cost_ns *= 50;
    scenario_add_fault(&scenario,
                       (struct fault_plan){MISHAP_SLOW_DOWN, .victim = 127, .progress = 0.2});
    const struct model_outcome outcome = run(scenario);
    const double ideal_s = (0.2 + 0.8 * 10) * outcome.alone_s / scenario.nodes_count;
    ck_assert_uint_lt(outcome.repeated, outcome.tiles / 20);
    ck_assert_double_lt(outcome.seconds, 1.25 * ideal_s);
}
END_TEST

START_TEST(many_nodes__wait_for_an_overloaded_coordinator)
{
    const struct scenario scenario = model_scenario(256, 1, search_of(60000, 64));
    const struct model_outcome outcome =
        model_run(&scenario, &(struct model_costs){.message_ns = 2e6});

    ck_assert_double_gt(outcome.loop_s, 0.9 * outcome.seconds);
    ck_assert_uint_lt(outcome.repeated, outcome.tiles / 10);
    ck_assert_uint_lt(outcome.panel_bytes, 2 * block_len(&scenario.requests[0].block, BLOCK_A));
}
END_TEST

/* A tile for each thread would fill the memory, and leave panels for only one slice at a time. */
START_TEST(many_nodes__many_threads_share_little_memory)
{
    const struct block block = {.exact = true, .batch = 1, .m = 10240, .n = 10240, .k = 4096};
    struct scenario scenario = model_scenario(1, 64, block);

    scenario.nodes[0].memory = 192 << 20;
    const struct model_outcome outcome = run(scenario);
    ck_assert_double_ge(64 * outcome.alone_s / outcome.seconds, 16); /* busy threads */
}
END_TEST

START_TEST(many_nodes__genotypes_leave_once_in_two_bits_each)
{
    const struct block block = {.transposed[BLOCK_B] = true,
                                .symmetric = true,
                                .exact = true,
                                .has_integers = true,
                                .stored = {BLOCK_I8, BLOCK_I8},
                                .batch = 1,
                                .m = 2048,
                                .n = 2048,
                                .k = 131072};
    const struct model_costs costs = {.packed_byte_ns = 0.5, .integer_speed = 2.5};
    struct scenario scenario = model_scenario(16, 4, block);

    scenario.requests[0].distinct_values = 4;
    const struct model_outcome outcome = model_run(&scenario, &costs);
    ck_assert_double_eq_tol((double)outcome.panel_bytes / (double)block_len(&block, BLOCK_A), 0.25,
                            0.02);
}
END_TEST

/* One of three nodes has a device, which may be slower or much faster than is assumed at first. */
START_TEST(many_nodes__a_device_gets_the_share_of_its_speed)
{
    const double speed = (double[]){0.5, 8, 40}[_i];
    const struct block block = {.exact = true, .batch = 1, .m = 24000, .n = 24000, .k = 24000};
    struct scenario scenario = model_scenario(3, 4, block);

    for (uint32_t i = 0; i < 3; i++)
        scenario.nodes[i].cost_ns *= 20; /* so that the link is not the limit */
    const struct model_outcome outcome =
        model_run(&scenario, &(struct model_costs){.device.speed = speed});
    ck_assert_double_le(outcome.seconds, 1.3 * outcome.alone_s / (speed + 2));
}
END_TEST

/* With the argument "all", it takes all the products instead of the first. */
int main(int argc, char **argv)
{
    const int products_count =
        argc > 1 && strcmp(argv[1], "all") == 0 ? sizeof products / sizeof *products : 1;
    Suite *suite = suite_create("many_nodes");
    TCase *tcase = tcase_create("many_nodes");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, many_nodes__return_at_most_twice_the_matches_of_a_sequential_search,
                        0, 3);
    tcase_add_test(tcase, many_nodes__large_tiles_have_bounds);
    tcase_add_test(tcase, many_nodes__genotypes_leave_once_in_two_bits_each);
    tcase_add_test(tcase, many_nodes__keep_their_bounds);
    tcase_add_test(tcase, many_nodes__do_not_slow_a_search_whose_link_is_the_limit);
    tcase_add_loop_test(tcase, many_nodes__do_not_slow_a_product_whose_link_is_the_limit, 0,
                        products_count);
    tcase_add_loop_test(tcase, many_nodes__wait_for_two_receivers_only_if_those_fill_the_link, 0,
                        2);
    tcase_add_test(tcase, many_nodes__repeat_few_tiles_when_all_slow_down);
    tcase_add_test(tcase, many_nodes__wait_for_an_overloaded_coordinator);
    tcase_add_test(tcase, many_nodes__many_threads_share_little_memory);
    tcase_add_loop_test(tcase, many_nodes__a_device_gets_the_share_of_its_speed, 0, 3);
    tcase_set_timeout(tcase, 3000);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
