/* SPDX-License-Identifier: MIT */
/* Virtual times of a modelled node with a card, beside nodes without one, on 10 Gbit/s. */
#include "model/model.h"

#include <check.h>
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

static const struct block large_product = {.batch = 1, .m = 8192, .n = 8192, .k = 8192};
static const struct block small_product = {.batch = 1, .m = 1024, .n = 1024, .k = 1024};

/* A search's bytes take longer, because the CPU rounds them. */
static struct model_costs card_of(double speed, struct block block)
{
    const double byte_ns = block.op == BLOCK_SEARCH ? 0.5 : 0.05;

    return (struct model_costs){.device = {speed, byte_ns, .launch_ns = 50000}};
}

static struct scenario card_scenario(uint32_t nodes, struct block block, uint64_t seed)
{
    block.exact = true;
    struct scenario scenario = model_scenario(nodes, 4, block);

    scenario.seed = seed;
    scenario.link.rate_bps = 10000 * megabit;
    for (uint32_t i = 0; i < nodes; i++)
        scenario.nodes[i].cost_ns *= 20; /* so that the link does not hide the card's speed */
    return scenario;
}

static struct model_outcome run_with_card(uint32_t nodes, struct block block, double speed)
{
    const struct scenario scenario = card_scenario(nodes, block, nodes);
    const struct model_costs costs = card_of(speed, block);

    return model_run(&scenario, &costs);
}

START_TEST(card__is_not_delayed_by_slow_nodes)
{
    const double speed = _i % 2 == 0 ? 1000 : 100;
    const struct block block = _i / 2 % 2 == 0 ? search_of(400000, 128) : large_product;
    const struct model_outcome alone = run_with_card(1, block, speed);

    ck_assert_double_lt(alone.seconds, 1.25 * alone.alone_s / speed + 1);
    for (uint32_t nodes = 3; nodes <= 17; nodes += 14) {
        const double seconds = run_with_card(nodes, block, speed).seconds;

        ck_assert_msg(seconds < 1.05 * alone.seconds, "%u nodes take %g s, and the card alone %g s",
                      nodes, seconds, alone.seconds);
    }
}
END_TEST

/* By the guess for its card, the first node is too slow for any tile, so it is never timed. */
START_TEST(card__that_gets_no_tile_delays_no_short_job)
{
    const struct block block = _i == 0 ? search_of(3000, 128) : small_product;
    struct scenario scenario = card_scenario(3, block, 1);
    const struct model_costs costs = card_of(1000, block);

    scenario.nodes[0].threads = 1;
    for (uint32_t i = 1; i < scenario.nodes_count; i++) {
        scenario.nodes[i].threads = 32;
        scenario.nodes[i].cost_ns /= 16;
    }
    const double without_s = model_run(&scenario, &(struct model_costs){0}).seconds;
    const double seconds = model_run(&scenario, &costs).seconds;
    ck_assert_msg(seconds < without_s + 0.01, "%g s, and without the card %g s", seconds,
                  without_s);
}
END_TEST

/* A CPU would get 1,225 tiles of the search, and 1,024 slices of the product. */
START_TEST(card__gets_large_tiles_and_slices)
{
    ck_assert_uint_eq(run_with_card(1, search_of(200000, 16), 1000).device_slices, 7 * 8 / 2);
    ck_assert_uint_eq(run_with_card(1, large_product, 1000).device_slices, 8 * 8 * 8);
}
END_TEST

START_TEST(card__leaves_tiles_that_every_node_can_compute)
{
    const struct block block = search_of(200000, 16);
    const struct model_costs costs = card_of(1000, block);
    struct scenario scenario = card_scenario(17, block, 1);

    ck_assert_uint_ge(model_run(&scenario, &costs).tiles, 17 * 4);
    scenario.nodes[1].memory = 4 << 20;
    ck_assert_uint_eq(model_run(&scenario, &costs).tiles,
                      tiling_count(&block, scenario.requests[0].tiling));
}
END_TEST

/* Its arithmetic is fast, but the bus leaves it no faster than a CPU. */
START_TEST(card__gets_the_share_that_its_bus_allows)
{
    const struct scenario scenario = card_scenario(3, large_product, 1);
    struct model_costs costs = card_of(1000, large_product);

    costs.device.byte_ns = 2 * 1024 * scenario.nodes[0].cost_ns / (2 * sizeof(float));
    const struct model_outcome outcome = model_run(&scenario, &costs);
    ck_assert_double_lt(outcome.seconds, 1.3 * outcome.alone_s / 3);
}
END_TEST

START_TEST(card__that_fails_leaves_its_node_the_share_of_a_cpu)
{
    const struct block block = search_of(500000, 16);
    const struct scenario scenario = card_scenario(3, block, 1);
    struct model_costs costs = card_of(1000, block);

    costs.device_lost_at = 0.25;
    const struct model_outcome outcome = model_run(&scenario, &costs);
    ck_assert_double_lt(outcome.seconds, 1.25 * 0.75 * outcome.alone_s / 3);
    ck_assert_uint_lt(outcome.repeated, outcome.tiles / 4);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("card_nodes");
    TCase *tcase = tcase_create("card_nodes");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, card__is_not_delayed_by_slow_nodes, 0, 4);
    tcase_add_loop_test(tcase, card__that_gets_no_tile_delays_no_short_job, 0, 2);
    tcase_add_test(tcase, card__gets_large_tiles_and_slices);
    tcase_add_test(tcase, card__leaves_tiles_that_every_node_can_compute);
    tcase_add_test(tcase, card__gets_the_share_that_its_bus_allows);
    tcase_add_test(tcase, card__that_fails_leaves_its_node_the_share_of_a_cpu);
    tcase_set_timeout(tcase, 3000);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
