/* SPDX-License-Identifier: MIT */
/* In virtual time: how long a short request of the service takes beside a long one. */
#include "world.h"

#include <coordinator/dispatch/local_share.h>

#include <check.h>
#include <stdio.h>
#include <stdlib.h>

#define SEARCH .op = BLOCK_SEARCH, .transposed[BLOCK_B] = true, .exact = true, .search.top = 5

static const struct block long_blocks[] = {
    {.batch = 1, .m = 6144, .n = 6144, .k = 2048},
    {SEARCH, .batch = 1, .m = 60000, .n = 60000, .k = 64},
};

static const struct block short_blocks[] = {
    {.batch = 1, .m = 900, .n = 900, .k = 900},
    {SEARCH, .batch = 1, .m = 3000, .n = 3000, .k = 64},
    {.op = BLOCK_COMBINE, .batch = 1, .m = 1, .n = 600000, .k = 2},
};

static const struct {
    uint32_t nodes, threads;
    uint64_t memory;
} clusters[] = {{1, 1, 0}, {1, 2, 24 << 20}, {4, 1, 0}};

enum {
    LONG_KINDS = sizeof long_blocks / sizeof *long_blocks,
    SHORT_KINDS = sizeof short_blocks / sizeof *short_blocks,
    PAIRS = LONG_KINDS * SHORT_KINDS,
    CLUSTERS = sizeof clusters / sizeof *clusters
};

static const double cost_ns = 0.2;

static struct scenario scenario;
static struct outcome outcome;

static double time_of_last_request(void)
{
    const uint32_t last = scenario.requests_count - 1;

    world_run(&scenario, &outcome);
    ck_assert_msg(outcome.code == EXIT_DONE, "code %d: %s", outcome.code, outcome.text);
    ck_assert_ptr_null(outcome.requests[last].error);
    return (double)(outcome.requests[last].end_ns - scenario.requests[last].start_ns) / 1e9;
}

/* With half of each node it takes twice as long.  It also waits for the slice that is running when
 * it arrives, and for one more if its half runs out. */
START_TEST(sharing__a_short_request_gets_half_of_the_nodes)
{
    const struct block slice = {SEARCH, .batch = 1, .m = 4096, .n = 4096, .k = 64};
    const double slice_s = block_cost(&slice) * cost_ns / 1e9;
    const struct request_plan short_plan = {.block = short_blocks[_i % SHORT_KINDS],
                                            .where = OPERATION_NODES,
                                            .contents = {3, 4},
                                            .skips_arithmetic = true,
                                            .start_ns = 2 * second};

    scenario = scenario_plain(clusters[_i / PAIRS].nodes, short_plan.block, (struct tiling){0});
    scenario.is_service = true;
    for (uint32_t i = 0; i < scenario.nodes_count; i++)
        scenario.nodes[i] = (struct node_plan){.threads = clusters[_i / PAIRS].threads,
                                               .cost_ns = cost_ns,
                                               .memory = clusters[_i / PAIRS].memory};
    scenario.requests[0] = short_plan;
    const double alone_s = time_of_last_request();

    scenario.requests[0] = (struct request_plan){.block = long_blocks[_i % PAIRS / SHORT_KINDS],
                                                 .where = OPERATION_NODES,
                                                 .contents = {1, 2},
                                                 .skips_arithmetic = true};
    scenario.requests[scenario.requests_count++] = short_plan;
    scenario_add_fault(&scenario, (struct fault_plan){MISHAP_CANCEL, .delay_ns = 6 * second});
    const double beside_s = time_of_last_request();

    fprintf(stderr, "case %d: %.2f s alone, %.2f s beside the long one\n", _i, alone_s, beside_s);
    ck_assert_uint_gt(outcome.requests[0].end_ns, outcome.requests[1].end_ns);
    ck_assert_double_le(beside_s, 2 * alone_s + 2 * slice_s);
}
END_TEST

/* Most nodes are waiting for their turn on the link when the long request is cancelled. */
START_TEST(sharing__a_cancelled_request_gives_up_its_turns)
{
    const struct block sum = {.op = BLOCK_COMBINE, .batch = 1, .m = 1, .n = 200000, .k = 40};
    const struct tiling tiling = {.batch = 1, .m = 1, .n = 500};

    scenario = scenario_plain(100, sum, tiling);
    scenario.is_service = scenario.requests[0].skips_arithmetic = true;
    for (uint32_t i = 0; i < scenario.nodes_count; i++)
        scenario.nodes[i].cost_ns = 0.1 - 0.0002 * i;
    scenario.requests[0].start_ns = 3 * second;
    scenario.requests[scenario.requests_count++] =
        (struct request_plan){.block = {.batch = 1, .m = 330, .n = 330, .k = 330},
                              .tiling = {.batch = 1, .m = 330, .n = 330},
                              .where = OPERATION_NODES,
                              .contents = {3, 4},
                              .skips_arithmetic = true,
                              .waits = true};
    scenario_add_fault(&scenario, (struct fault_plan){MISHAP_CANCEL, .progress = 0.001});
    time_of_last_request();
    ck_assert_ptr_nonnull(outcome.requests[0].error);
    ck_assert_uint_lt(outcome.requests[1].end_ns - outcome.requests[0].end_ns, 250 * millisecond);
}
END_TEST

/* The nodes have the product's operands already, and a sum keeps the coordinator sending. */
START_TEST(sharing__a_product_does_not_wait_for_the_panels_of_another_request)
{
    const struct block product = {.batch = 1, .m = 1024, .n = 1024, .k = 1024};
    const struct block sum = {.op = BLOCK_COMBINE, .batch = 1, .m = 1, .n = 1000000, .k = 24};

    scenario = scenario_plain(16, product, (struct tiling){.batch = 1, .m = 256, .n = 256});
    scenario.is_service = scenario.requests[0].skips_arithmetic = true;
    scenario.requests[0].kept[BLOCK_A] = scenario.requests[0].kept[BLOCK_B] = true;
    for (uint32_t i = 0; i < scenario.nodes_count; i++)
        scenario.nodes[i].cost_ns = 0.14;
    struct request_plan repeated = scenario.requests[0];
    repeated.start_ns = 4 * second;
    scenario.requests[scenario.requests_count++] = repeated;
    const double alone_s = time_of_last_request();

    scenario.requests[1] = (struct request_plan){.block = sum,
                                                 .tiling = {.batch = 1, .m = 1, .n = 500000},
                                                 .where = OPERATION_NODES,
                                                 .contents = {3, 4},
                                                 .skips_arithmetic = true,
                                                 .start_ns = 3900 * millisecond};
    scenario.requests[scenario.requests_count++] = repeated;
    const double beside_s = time_of_last_request();
    ck_assert_double_le(beside_s, 2 * alone_s);
}
END_TEST

/* Each is one tile, and the coordinator has one thread. */
START_TEST(sharing__shorter_requests_overtake_on_the_coordinator)
{
    const uint64_t orders[] = {1200, 700, 400};

    scenario = scenario_plain(1, short_blocks[0], (struct tiling){0});
    scenario.is_service = true;
    scenario.requests_count = 3;
    for (uint32_t i = 0; i < scenario.requests_count; i++) {
        scenario.requests[i] = (struct request_plan){
            .block = {.batch = 1, .m = orders[i], .n = orders[i], .k = orders[i]},
            .where = OPERATION_LOCAL,
            .skips_arithmetic = true,
            .start_ns = second + 200 * millisecond * i};
    }
    time_of_last_request();
    ck_assert_uint_lt(outcome.requests[2].end_ns, outcome.requests[1].end_ns);
    ck_assert_uint_lt(outcome.requests[1].end_ns, outcome.requests[0].end_ns);
}
END_TEST

START_TEST(sharing__a_free_thread_goes_to_the_request_with_the_fewest)
{
    struct operation few = {.cost = 1, .threads[LOCAL_STORE] = 1};
    struct operation many = {.cost = 100, .threads[LOCAL_STORE] = 6, .next = &few};
    struct local_task tasks[] = {{.kind = LOCAL_STORE, .operation = &many},
                                 {.kind = LOCAL_STORE, .operation = &few}};
    struct local_queue waiting = {NULL, NULL};

    local_queue_push(&waiting, &tasks[0]);
    local_queue_push(&waiting, &tasks[1]);
    ck_assert_ptr_eq(local_share_next(&waiting, &many), &tasks[1]);
    ck_assert_ptr_null(local_share_overtaker(&waiting, &many));
    few.threads[LOCAL_STORE] = 6;
    ck_assert_ptr_eq(local_share_next(&waiting, &many), &tasks[0]);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("sharing");
    TCase *tests = tcase_create("sharing");
    SRunner *runner = srunner_create(suite);

    tcase_set_timeout(tests, 300);
    tcase_add_loop_test(tests, sharing__a_short_request_gets_half_of_the_nodes, 0,
                        CLUSTERS * PAIRS);
    tcase_add_test(tests, sharing__a_cancelled_request_gives_up_its_turns);
    tcase_add_test(tests, sharing__a_product_does_not_wait_for_the_panels_of_another_request);
    tcase_add_test(tests, sharing__shorter_requests_overtake_on_the_coordinator);
    tcase_add_test(tests, sharing__a_free_thread_goes_to_the_request_with_the_fewest);
    suite_add_tcase(suite, tests);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
