/* SPDX-License-Identifier: MIT */
/* Virtual times and traffic in large clusters of modelled nodes. */
#include "model/model.h"

#include <check.h>
#include <math.h>
#include <stdlib.h>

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

START_TEST(many_nodes__are_not_slower_when_the_link_is_the_limit)
{
    const struct block blocks[] = {search_of(60000, 64),
                                   {.batch = 1, .m = 8192, .n = 8192, .k = 2048}};
    double best_s = (double)INFINITY;

    for (uint32_t nodes = 1; nodes <= 256; nodes *= 4) {
        const double seconds = run(model_scenario(nodes, 1, blocks[_i])).seconds;

        ck_assert_msg(seconds < 1.1 * best_s, "%u nodes take %g s, and fewer %g s", nodes, seconds,
                      best_s);
        best_s = fmin(best_s, seconds);
    }
}
END_TEST

START_TEST(many_nodes__that_do_not_divide_the_tiles_are_not_much_slower)
{
    const struct block square = {.batch = 1, .m = 4096, .n = 4096, .k = 4096};
    const struct block deep = {.batch = 1, .m = 2048, .n = 2048, .k = 32768};

    ck_assert_double_lt(run(model_scenario(7, 4, square)).seconds,
                        1.1 * run(model_scenario(4, 4, square)).seconds);
    ck_assert_double_lt(run(model_scenario(8, 4, deep)).seconds,
                        1.1 * run(model_scenario(4, 4, deep)).seconds);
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

int main(void)
{
    Suite *suite = suite_create("many_nodes");
    TCase *tcase = tcase_create("many_nodes");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, many_nodes__return_at_most_twice_the_matches_of_a_sequential_search,
                        0, 3);
    tcase_add_test(tcase, many_nodes__large_tiles_have_bounds);
    tcase_add_test(tcase, many_nodes__keep_their_bounds);
    tcase_add_loop_test(tcase, many_nodes__are_not_slower_when_the_link_is_the_limit, 0, 2);
    tcase_add_test(tcase, many_nodes__that_do_not_divide_the_tiles_are_not_much_slower);
    tcase_add_test(tcase, many_nodes__repeat_few_tiles_when_all_slow_down);
    tcase_add_test(tcase, many_nodes__wait_for_an_overloaded_coordinator);
    tcase_add_test(tcase, many_nodes__many_threads_share_little_memory);
    tcase_set_timeout(tcase, 3000);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
