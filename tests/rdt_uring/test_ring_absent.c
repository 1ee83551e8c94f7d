/* SPDX-License-Identifier: MIT */
/* The driver of a build without liburing. */
#include <rdt/uring.h>

#include <check.h>
#include <errno.h>
#include <string.h>

START_TEST(ring_absent__the_default_is_epoll)
{
    const struct rdt_uring_config config = {.size = sizeof config,
                                            .bind = rdt_addr_v4(127, 0, 0, 1, 0)};
    struct rdt_uring_stats stats = {.size = sizeof stats};
    struct rdt_uring *u = NULL;

    ck_assert_int_eq(rdt_uring_open(&u, &config), 0);
    rdt_uring_stats(u, &stats);
    rdt_uring_free(u);
    ck_assert_int_eq(stats.backend, RDT_BACKEND_EPOLL);
    ck_assert_int_eq(stats.io_uring_refused, ENOPKG);
}
END_TEST

START_TEST(ring_absent__asking_for_io_uring_names_liburing)
{
    char why[200] = "";
    const struct rdt_uring_config config = {.size = sizeof config,
                                            .bind = rdt_addr_v4(127, 0, 0, 1, 0),
                                            .backend = RDT_BACKEND_IO_URING,
                                            .why = why,
                                            .why_cap = sizeof why};
    struct rdt_uring *u = NULL;

    ck_assert_int_eq(rdt_uring_open(&u, &config), RDT_ESYS);
    ck_assert_ptr_null(u);
    ck_assert_ptr_nonnull(strstr(why, "rebuild with liburing 2.3"));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("ring_absent");
    TCase *tc = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tc, ring_absent__the_default_is_epoll);
    tcase_add_test(tc, ring_absent__asking_for_io_uring_names_liburing);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? 1 : 0;
}
