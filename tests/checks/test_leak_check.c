/* SPDX-License-Identifier: MIT */
/*
 * A case that leaks still fails, although tests/leak_check.c spares most cases the search.
 */
#include <check.h>
#include <stdlib.h>
#include <unistd.h>

enum { EXIT_LEAKED = 1 }; /* the sanitizer's exit code */

static const size_t leaked_lens[] = {0, 1, 1024, 4096};
static void *volatile block;

/* It leaks several blocks, since a register may still point to the last one. */
static void leak(size_t len)
{
    close(STDERR_FILENO); /* The report is expected. */
    for (int i = 0; i < 4; i++)
        block = malloc(len);
    block = NULL;
}

static void leak_in_fixture(void)
{
    leak(1);
}

START_TEST(leak_check__a_case_that_leaks_fails)
{
    leak(leaked_lens[_i]);
}
END_TEST

START_TEST(leak_check__a_case_whose_fixture_leaks_fails)
{
    ck_assert_ptr_null(block);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("leak_check");
    TCase *plain = tcase_create("plain"), *with_fixture = tcase_create("with_fixture");
    const int len_count = sizeof leaked_lens / sizeof leaked_lens[0];

    tcase_add_loop_exit_test(plain, leak_check__a_case_that_leaks_fails, EXIT_LEAKED, 0, len_count);
    tcase_add_checked_fixture(with_fixture, leak_in_fixture, NULL);
    tcase_add_exit_test(with_fixture, leak_check__a_case_whose_fixture_leaks_fails, EXIT_LEAKED);
    suite_add_tcase(suite, plain);
    suite_add_tcase(suite, with_fixture);

    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
