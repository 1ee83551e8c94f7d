/* SPDX-License-Identifier: MIT */
#include <check.h>
#include <math.h>
#include <stdlib.h>

#include <coordinator/train/best.h>

static struct best_config config;
static struct scores scores;

static void start(enum best_metric metric, uint32_t patience, double min_delta)
{
    config = (struct best_config){metric, patience, min_delta};
    scores = (struct scores){.stale = 0};
}

/* Three steps, then an evaluation of 100 samples. */
static void epoch(double loss, uint64_t correct)
{
    ck_assert(!best_is_over(&config, &scores));
    best_judge(&config, &scores, (struct test_score){scores.last.step + 3, correct, loss}, 100);
}

START_TEST(best__B03_patience_ends_the_run)
{
    static const double losses[] = {0.9, 0.5, 0.6, 0.4, 0.41, 0.4, 0.5};
    static const uint32_t stale[] = {0, 0, 1, 0, 1, 2, 3};

    start(BEST_TEST_LOSS, 3, 0);
    for (size_t i = 0; i < 7; i++) {
        epoch(losses[i], 50);
        ck_assert_uint_eq(scores.stale, stale[i]);
        ck_assert_uint_eq(scores.best.step, scores.last.step - 3 * stale[i]);
    }
    ck_assert(best_is_over(&config, &scores));
}
END_TEST

START_TEST(best__accuracy_grows_and_a_small_gain_is_none)
{
    start(BEST_TEST_ACCURACY, 2, 0.025);
    epoch(1, 50);
    epoch(2, 53);
    epoch(0.1, 55);
    epoch(0.1, 55);
    ck_assert_uint_eq(scores.best.step, 6);
    ck_assert(best_is_over(&config, &scores));
}
END_TEST

START_TEST(best__a_loss_that_is_none_is_the_worst)
{
    start(BEST_TEST_LOSS, 2, 0);
    epoch(NAN, 1);
    epoch(5, 1);
    epoch(NAN, 1);
    epoch(INFINITY, 1);
    ck_assert_uint_eq(scores.best.step, 6);
    ck_assert(best_is_over(&config, &scores));
}
END_TEST

START_TEST(best__without_a_metric_the_last_weights_are_the_result)
{
    start(BEST_NONE, 0, 0);
    epoch(0.1, 1);
    epoch(0.2, 1);
    ck_assert_uint_eq(scores.best.step, 0);
    ck_assert(!best_is_over(&config, &scores));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("best");
    TCase *tcase = tcase_create("best");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tcase, best__B03_patience_ends_the_run);
    tcase_add_test(tcase, best__accuracy_grows_and_a_small_gain_is_none);
    tcase_add_test(tcase, best__a_loss_that_is_none_is_the_worst);
    tcase_add_test(tcase, best__without_a_metric_the_last_weights_are_the_result);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
