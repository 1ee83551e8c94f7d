/* SPDX-License-Identifier: MIT */
#include <check.h>
#include <stdlib.h>

#include <coordinator/train/divergence.h>

enum { EPOCH_STEPS = 20, EPOCHS = 4 };

static const struct schedule schedule = {.samples = 200, .batch = 10, .leaf = 10, .epochs = EPOCHS};
static const struct mode exact, rounds = {.exchange = EXCHANGE_DELTAS, .workers = 4, .period = 10};
static const struct divergence watching = {.stage = DIVERGENCE_WATCHING, .untrained = {2, 2}};

static bool is_found_in(struct divergence *divergence, uint64_t epoch, const struct mode *mode,
                        double loss)
{
    for (uint64_t i = 0; i < EPOCH_STEPS; i++)
        divergence_on_step(divergence, &schedule, epoch * EPOCH_STEPS + i, mode, loss);
    return divergence->stage == DIVERGENCE_FOUND;
}

static const struct {
    double losses[EPOCHS];
    bool ends_diverged;
} curves[] = {{{3, 1, 0.5, 0.7}, false},
              {{1, 0.01, 0.001, 0.05}, false},
              {{2, 2, 2.1, 2}, false},
              {{1, 0.3, 0.5, 0.9}, true},
              {{3, 3, 3, 5}, true}};

START_TEST(divergence__is_an_explosion_or_a_collapse_in_rounds)
{
    struct divergence in_rounds = watching, in_sync = watching;

    for (uint64_t epoch = 0; epoch < EPOCHS; epoch++) {
        const bool is_expected = curves[_i].ends_diverged && epoch == EPOCHS - 1;

        ck_assert(is_found_in(&in_rounds, epoch, &rounds, curves[_i].losses[epoch]) == is_expected);
        ck_assert(!is_found_in(&in_sync, epoch, &exact, curves[_i].losses[epoch]));
    }
}
END_TEST

START_TEST(divergence__is_neither_a_repeated_epoch_nor_an_outlier)
{
    struct divergence divergence = watching;

    ck_assert(!is_found_in(&divergence, 0, &rounds, 1));
    ck_assert(!is_found_in(&divergence, 1, &rounds, 0.1));
    ck_assert(!is_found_in(&divergence, 0, &rounds, 1));
    divergence.untrained.largest = 400;
    divergence_on_step(&divergence, &schedule, EPOCH_STEPS, &rounds, 6);
    ck_assert_int_eq(divergence.stage, DIVERGENCE_WATCHING);
}
END_TEST

START_TEST(divergence__explains_a_fault_only_once_and_after_rounds)
{
    struct divergence divergence = watching;

    ck_assert(!divergence_on_fault(&divergence, 0, &exact));
    ck_assert(!is_found_in(&divergence, 0, &rounds, 1));
    ck_assert(divergence_on_fault(&divergence, EPOCH_STEPS, &exact));
    divergence.stage = DIVERGENCE_RESTARTED;
    ck_assert(!divergence_on_fault(&divergence, 0, &exact));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("divergence");
    TCase *cases = tcase_create("divergence");

    tcase_add_loop_test(cases, divergence__is_an_explosion_or_a_collapse_in_rounds, 0,
                        sizeof curves / sizeof *curves);
    tcase_add_test(cases, divergence__is_neither_a_repeated_epoch_nor_an_outlier);
    tcase_add_test(cases, divergence__explains_a_fault_only_once_and_after_rounds);
    suite_add_tcase(suite, cases);
    SRunner *runner = srunner_create(suite);

    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
