/* SPDX-License-Identifier: MIT */
#include <check.h>
#include <stdlib.h>

#include <coordinator/job/tasks.h>

static struct tasks tasks;
static uint64_t idx;

/* Member 1 holds all three tasks. */
static void set_up(void)
{
    ck_assert(tasks_open(&tasks, 3));
    for (uint64_t i = 0; i < 3; i++)
        ck_assert(tasks_take(&tasks, 1, &idx) && idx == i);
    ck_assert(!tasks_take(&tasks, 2, &idx));
}

static void tear_down(void)
{
    tasks_close(&tasks);
}

START_TEST(tasks__only_a_holder_finishes_and_only_once)
{
    ck_assert_int_eq(tasks_finish(&tasks, 2, 0), TASK_NOT_HELD);
    ck_assert_int_eq(tasks_finish(&tasks, 1, 3), TASK_NOT_HELD);
    ck_assert_int_eq(tasks_finish(&tasks, 1, 0), TASK_FIRST);
    ck_assert_int_eq(tasks_finish(&tasks, 1, 0), TASK_NOT_HELD);
}
END_TEST

START_TEST(tasks__the_newest_is_copied_once_and_counts_once)
{
    ck_assert(!tasks_take_copy(&tasks, 1, &idx));
    ck_assert(tasks_take_copy(&tasks, 2, &idx) && idx == 2);
    ck_assert(tasks_take_copy(&tasks, 3, &idx) && idx == 1);
    ck_assert_int_eq(tasks_finish(&tasks, 2, 2), TASK_FIRST);
    ck_assert_int_eq(tasks_finish(&tasks, 1, 2), TASK_DUPLICATE);
    ck_assert_uint_eq(tasks.done, 1);
}
END_TEST

START_TEST(tasks__finished_and_copied_ones_are_not_requeued)
{
    tasks_finish(&tasks, 1, 1);
    tasks_take_copy(&tasks, 2, &idx);
    tasks_requeue(&tasks, 1);
    ck_assert(tasks_take(&tasks, 3, &idx) && idx == 0);
    ck_assert(!tasks_take(&tasks, 3, &idx));
    ck_assert_int_eq(tasks_finish(&tasks, 2, 2), TASK_FIRST);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("tasks");
    TCase *tcase = tcase_create("tasks");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_checked_fixture(tcase, set_up, tear_down);
    tcase_add_test(tcase, tasks__only_a_holder_finishes_and_only_once);
    tcase_add_test(tcase, tasks__the_newest_is_copied_once_and_counts_once);
    tcase_add_test(tcase, tasks__finished_and_copied_ones_are_not_requeued);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
