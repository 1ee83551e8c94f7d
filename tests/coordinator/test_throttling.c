/* SPDX-License-Identifier: MIT */
#include <check.h>
#include <stdlib.h>

#include <coordinator/train/throttling.h>

static const uint64_t second = 1000000000;

static struct throttling throttling;
static uint64_t now_ns;

static void reset(void)
{
    throttling = (struct throttling){0};
    now_ns = 0;
}

/* Adds runs of just over half a second, each of which lasts `ratio` times as long as it runs. */
static void train(int runs, double ratio)
{
    const double run_ns = 5.01e8;
    const struct timed_steps step = {1, run_ns / ratio, run_ns - run_ns / ratio};

    for (int i = 0; i < runs; i++) {
        now_ns += (uint64_t)run_ns;
        throttling_add(&throttling, step, now_ns);
    }
}

START_TEST(throttling__counts_after_two_seconds_and_ends_after_a_normal_one)
{
    train(3, 10);
    ck_assert_double_eq(throttling_factor(&throttling, now_ns), 1);
    train(1, 10);
    ck_assert_double_eq_tol(throttling_factor(&throttling, now_ns), 10, 0.1);
    train(2, 1);
    ck_assert_double_eq(throttling_factor(&throttling, now_ns), 1);
}
END_TEST

START_TEST(throttling__ignores_a_single_pause)
{
    train(4, 1);
    now_ns += 60 * second;
    throttling_add(&throttling, (struct timed_steps){1, 5e8, 60e9}, now_ns);
    for (int i = 0; i < 4; i++) {
        ck_assert_double_eq(throttling_factor(&throttling, now_ns), 1);
        train(1, 1);
    }
}
END_TEST

START_TEST(throttling__ignores_the_handovers_of_very_short_steps)
{
    const struct timed_steps steps = {10000, 1e4, 10000 * 1e5};

    for (int i = 0; i < 4; i++) {
        now_ns += 2 * second;
        throttling_add(&throttling, steps, now_ns);
    }
    ck_assert_double_eq(throttling_factor(&throttling, now_ns), 1);
}
END_TEST

START_TEST(throttling__counts_a_wait_of_two_threads_once)
{
    const struct timed_steps steps = {1, 2e8, 2 * 8e8};

    for (int i = 0; i < 4; i++) {
        now_ns += second;
        throttling_add(&throttling, steps, now_ns);
    }
    ck_assert_double_eq_tol(throttling_factor(&throttling, now_ns), 5, 0.1);
}
END_TEST

START_TEST(throttling__expires_while_the_node_is_not_measured)
{
    train(4, 10);
    ck_assert_double_eq_tol(throttling_factor(&throttling, now_ns + 99 * second), 10, 0.1);
    now_ns += 101 * second;
    ck_assert_double_eq(throttling_factor(&throttling, now_ns), 1);
    train(2, 10);
    ck_assert_double_eq(throttling_factor(&throttling, now_ns), 1);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("throttling");
    TCase *tcase = tcase_create("throttling");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_checked_fixture(tcase, reset, NULL);
    tcase_add_test(tcase, throttling__counts_after_two_seconds_and_ends_after_a_normal_one);
    tcase_add_test(tcase, throttling__ignores_a_single_pause);
    tcase_add_test(tcase, throttling__ignores_the_handovers_of_very_short_steps);
    tcase_add_test(tcase, throttling__counts_a_wait_of_two_threads_once);
    tcase_add_test(tcase, throttling__expires_while_the_node_is_not_measured);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
