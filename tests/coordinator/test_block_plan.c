/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/block_plan.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>

static const bool none_kept[2];
static const struct capacity four = {.nodes = 4,
                                     .speed = 400,
                                     .slowest = 100,
                                     .fastest = 100,
                                     .thread_speed = 100,
                                     .link = 10,
                                     .memory = 1 << 30};

static struct block product(uint64_t m, uint64_t k, uint64_t n)
{
    return (struct block){.batch = 1, .m = m, .n = n, .k = k};
}

START_TEST(plan__exact_blocks_are_those_of_the_release)
{
    static const uint64_t shapes[][4] = {
        /* m, k, n, rows of a block */
        {1, 1, 1, 1},
        {200, 200, 200, 128},
        {2000, 2000, 2000, 176},
        {4000, 4000, 4000, 256},
        {10000000, 10, 10, 16384},
        {5000, 1 << 20, 3, 16},
    };

    for (size_t i = 0; i < sizeof shapes / sizeof *shapes; i++) {
        const struct block block = product(shapes[i][0], shapes[i][1], shapes[i][2]);

        ck_assert_uint_eq(plan_exact(&block).m, shapes[i][3]);
        ck_assert_uint_eq(plan_exact(&block).n, block.n);
    }
}
END_TEST

START_TEST(plan__rows_columns_or_grid_by_volume)
{
    const struct block tall = product(8192, 1024, 512), wide = product(512, 1024, 8192);
    const struct block square = product(4096, 4096, 4096);

    ck_assert_uint_eq(plan_nodes(&tall, none_kept, &four).tiling.n, 512);
    ck_assert_uint_eq(plan_nodes(&wide, none_kept, &four).tiling.m, 512);
    ck_assert_uint_eq(plan_nodes(&square, none_kept, &four).tiling.n, 2048);
    ck_assert_uint_eq(plan_nodes(&square, (bool[]){false, true}, &four).tiling.n, 4096);
    ck_assert_uint_eq(plan_nodes(&square, (bool[]){true, false}, &four).tiling.m, 4096);
}
END_TEST

START_TEST(plan__tiles_follow_speeds_and_memory)
{
    const struct block square = product(4096, 4096, 4096);
    struct capacity nodes = four;

    ck_assert_uint_eq(tiling_count(&square, plan_nodes(&square, none_kept, &nodes).tiling), 8);
    nodes.slowest = 20;
    ck_assert_uint_eq(tiling_count(&square, plan_nodes(&square, none_kept, &nodes).tiling), 32);
    nodes.memory = 8 << 20;
    ck_assert_uint_le(plan_memory(&square, plan_nodes(&square, none_kept, &nodes).tiling), 4 << 20);
    nodes.memory = 4096;
    ck_assert(isinf(plan_nodes(&square, none_kept, &nodes).ns));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("block_plan");
    TCase *tcase = tcase_create("block_plan");
    SRunner *runner = srunner_create(suite);

    tcase_add_test(tcase, plan__exact_blocks_are_those_of_the_release);
    tcase_add_test(tcase, plan__rows_columns_or_grid_by_volume);
    tcase_add_test(tcase, plan__tiles_follow_speeds_and_memory);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
