/* SPDX-License-Identifier: MIT */
/* How far a member with its own data may go near the end of a pass that has a number of steps. */
#include <lib/src/elastic/own_data.h>

#include <check.h>
#include <stdlib.h>

enum { STEPS = 100, BATCH = 8, UNIT = 4, EPOCH_LEN = 1000 };

/* It has half of the batch and all of its data left, so it is not ahead of any other member. */
static const struct own_data late_member = {
    .epoch_len = EPOCH_LEN, .size = EPOCH_LEN, .share = 0.5, .group_left = 0.1};

static const struct progress *pass_with_steps_left(uint64_t steps_left)
{
    static struct progress progress;

    progress = (struct progress){.is_open = true,
                                 .settings = {.steps = STEPS, .batch = BATCH, .has_own_data = true},
                                 .used = (STEPS - steps_left) * BATCH,
                                 .own_epochs_len = EPOCH_LEN};
    return &progress;
}

static uint64_t steps_before_waiting(const struct progress *progress)
{
    uint64_t steps = 0;

    while (steps < STEPS && !own_data_is_ahead(&late_member, progress, steps * UNIT, UNIT))
        steps++;
    return steps;
}

START_TEST(own_data__takes_half_of_the_remaining_steps)
{
    ck_assert_uint_eq(steps_before_waiting(pass_with_steps_left(20)), 10);
    ck_assert_uint_eq(steps_before_waiting(pass_with_steps_left(7)), 3);
}
END_TEST

START_TEST(own_data__takes_the_last_step)
{
    ck_assert_uint_eq(steps_before_waiting(pass_with_steps_left(1)), 1);
}
END_TEST

START_TEST(own_data__has_nothing_left_after_the_last_step)
{
    ck_assert_uint_gt(own_data_left(&late_member, pass_with_steps_left(1), 0), 0);
    ck_assert_uint_eq(own_data_left(&late_member, pass_with_steps_left(0), 0), 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("own_data");
    TCase *tcase = tcase_create("own_data");

    tcase_add_test(tcase, own_data__takes_half_of_the_remaining_steps);
    tcase_add_test(tcase, own_data__takes_the_last_step);
    tcase_add_test(tcase, own_data__has_nothing_left_after_the_last_step);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);

    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
