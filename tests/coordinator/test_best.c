/* SPDX-License-Identifier: MIT */
#include <coordinator/train/best.h>

#include <coordinator/job/record.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { PARAMETERS = 3, EPOCH = 3 /* steps */ };

/* A run whose weights after step n are all n: what best has at hand must always be the weights of
 * the step that it says. */
struct run {
    struct best best;
    float *weights[2];
    uint64_t step;
};

static void open_run(struct run *run, enum best_metric metric, uint32_t patience, double min_delta)
{
    const struct best_config config = {metric, patience, min_delta};

    *run = (struct run){.weights = {nn_floats(PARAMETERS), nn_floats(PARAMETERS)}};
    ck_assert_int_eq(best_open(&run->best, &config, PARAMETERS, &(struct best_state){0}, NULL), 0);
}

static void close_run(struct run *run)
{
    best_close(&run->best);
    nn_floats_free(run->weights[0]);
    nn_floats_free(run->weights[1]);
}

static void check_weights(const struct run *run)
{
    const uint64_t step = run->best.state.step > 0 ? run->best.state.step : run->step;
    const float *weights = best_weights(&run->best, run->weights, run->step);

    for (int i = 0; i < PARAMETERS; i++)
        ck_assert_float_eq(weights[i], (float)step);
}

/* One epoch and its evaluation of 100 samples. */
static struct record epoch(struct run *run, double loss, uint64_t correct)
{
    struct record record = {.kind = RECORD_EVAL, .samples = 100, .loss = loss, .correct = correct};

    for (int i = 0; i < EPOCH; i++) {
        float *next = best_make_room(&run->best, run->weights, run->step);

        ck_assert_ptr_ne(next, run->weights[run->step % 2]);
        ck_assert_ptr_eq(next, run->weights[(run->step + 1) % 2]);
        run->step++;
        for (int at = 0; at < PARAMETERS; at++)
            next[at] = (float)run->step;
        check_weights(run);
    }
    record.step = run->step;
    best_judge(&run->best, &record);
    check_weights(run);
    return record;
}

START_TEST(best__B03_patience_ends_the_run_and_the_best_weights_stay)
{
    static const double losses[] = {0.9, 0.5, 0.6, 0.4, 0.41, 0.4, 0.5};
    static const uint32_t stale[] = {0, 0, 1, 0, 1, 2, 3};
    struct run run;

    open_run(&run, BEST_TEST_LOSS, 3, 0);
    for (size_t i = 0; i < 7; i++) {
        struct record record;

        ck_assert(!best_is_over(&run.best));
        record = epoch(&run, losses[i], 50);
        ck_assert_uint_eq(record.best.stale, stale[i]);
        ck_assert_uint_eq(record.best.step, record.step - (uint64_t)EPOCH * stale[i]);
    }
    ck_assert(best_is_over(&run.best));
    ck_assert_uint_eq(run.best.state.step, 12);
    close_run(&run);
}
END_TEST

START_TEST(best__accuracy_grows_and_a_small_gain_is_none)
{
    struct run run;

    open_run(&run, BEST_TEST_ACCURACY, 2, 0.025);
    epoch(&run, 1, 50);
    epoch(&run, 2, 53); /* by 3 of 100: better, whatever the loss */
    ck_assert_uint_eq(run.best.state.step, 6);
    epoch(&run, 0.1, 55);
    ck_assert_uint_eq(run.best.state.step, 6);
    ck_assert(!best_is_over(&run.best));
    epoch(&run, 0.1, 55); /* still measured against 53 */
    ck_assert(best_is_over(&run.best));
    close_run(&run);
}
END_TEST

START_TEST(best__a_loss_that_is_none_is_the_worst)
{
    struct run run;

    open_run(&run, BEST_TEST_LOSS, 2, 0);
    epoch(&run, (double)NAN, 1);
    epoch(&run, 5, 1);
    ck_assert_uint_eq(run.best.state.step, 6);
    epoch(&run, (double)NAN, 1);
    epoch(&run, (double)INFINITY, 1);
    ck_assert(best_is_over(&run.best));
    ck_assert_uint_eq(run.best.state.step, 6);
    close_run(&run);
}
END_TEST

START_TEST(best__goes_on_where_it_was_left)
{
    const float weights[PARAMETERS] = {6, 6, 6};
    const struct best_config config = {BEST_TEST_LOSS, 2, 0};
    const struct best_state state = {.step = 6, .loss = 0.5, .stale = 1};
    struct run run;

    open_run(&run, BEST_TEST_LOSS, 2, 0);
    best_close(&run.best);
    ck_assert_int_eq(best_open(&run.best, &config, PARAMETERS, &state, weights), 0);
    run.step = 10;
    check_weights(&run);
    epoch(&run, 0.6, 1);
    ck_assert(best_is_over(&run.best));
    ck_assert_uint_eq(run.best.state.step, 6);
    close_run(&run);
}
END_TEST

START_TEST(best__without_a_metric_the_last_weights_are_the_result)
{
    struct run run;

    open_run(&run, BEST_NONE, 0, 0);
    epoch(&run, 0.1, 1);
    epoch(&run, 0.2, 1);
    ck_assert(!best_is_over(&run.best));
    ck_assert_uint_eq(run.best.state.step, 0);
    ck_assert_ptr_null(run.best.spare);
    close_run(&run);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("best");
    TCase *tcase = tcase_create("best");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tcase, best__B03_patience_ends_the_run_and_the_best_weights_stay);
    tcase_add_test(tcase, best__accuracy_grows_and_a_small_gain_is_none);
    tcase_add_test(tcase, best__a_loss_that_is_none_is_the_worst);
    tcase_add_test(tcase, best__goes_on_where_it_was_left);
    tcase_add_test(tcase, best__without_a_metric_the_last_weights_are_the_result);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
