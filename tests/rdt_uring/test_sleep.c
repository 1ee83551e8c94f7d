/* SPDX-License-Identifier: MIT */
/* How long the driver sleeps, and every way to wake it.  A missed wake-up times the test out. */
#include "tests/rdt_uring/backend.h"

#include <check.h>
#include <pthread.h>
#include <rdt/uring.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <unistd.h>

static const uint64_t second = 1000000000;

static struct rdt_uring_stats stats_of(const struct rdt_uring *u)
{
    struct rdt_uring_stats stats = {.size = sizeof stats};

    rdt_uring_stats(u, &stats);
    return stats;
}

static struct rdt_uring *open_with(bool spin)
{
    const struct rdt_uring_config config = {.size = sizeof config,
                                            .backend = wanted_backend(),
                                            .spin = spin,
                                            .bind = rdt_addr_v4(127, 0, 0, 1, 0)};
    struct rdt_uring *u = NULL;

    ck_assert_int_eq(rdt_uring_open(&u, &config), 0);
    return u;
}

START_TEST(sleep__sleep_lasts_until_its_time)
{
    struct rdt_uring *a = open_with(false);
    const uint64_t until = rdt_uring_now(a) + second / 50;

    while (rdt_uring_now(a) < until)
        ck_assert_int_eq(rdt_uring_wait(a, until), 0);
    ck_assert_uint_lt(rdt_uring_now(a), until + second);
    ck_assert_uint_le(stats_of(a).submits, 3);
    rdt_uring_free(a);
}
END_TEST

static void *wake_it(void *u)
{
    usleep(20000);
    rdt_uring_wake(u);
    return NULL;
}

static void wake_ends_sleep(bool spin)
{
    struct rdt_uring *a = open_with(spin);
    pthread_t thread;

    ck_assert_int_eq(pthread_create(&thread, NULL, wake_it, a), 0);
    ck_assert_int_eq(rdt_uring_wait(a, UINT64_MAX), 0);
    pthread_join(thread, NULL);
    /* And prevents the next one: more than once, so that it must be armed again. */
    for (int i = 0; i < 5; i++) {
        rdt_uring_wake(a);
        ck_assert_int_eq(rdt_uring_wait(a, UINT64_MAX), 0);
    }
    rdt_uring_free(a);
}

START_TEST(sleep__wake_ends_sleep)
{
    wake_ends_sleep(false);
}
END_TEST

/* Who drains the socket without sleeping, and then sleeps, would miss it otherwise. */
START_TEST(sleep__a_wake_outlives_waits_that_do_not_sleep)
{
    struct rdt_uring *a = open_with(false);
    uint64_t until;

    rdt_uring_wake(a);
    for (int i = 0; i < 3; i++)
        ck_assert_int_eq(rdt_uring_wait(a, 0), 0);
    ck_assert_int_eq(rdt_uring_wait(a, UINT64_MAX), 0);
    until = rdt_uring_now(a) + second / 50;
    ck_assert_int_eq(rdt_uring_wait(a, until), 0); /* it was good for one */
    ck_assert_uint_ge(rdt_uring_now(a), until);
    rdt_uring_free(a);
}
END_TEST

START_TEST(sleep__wake_ends_spinning)
{
    wake_ends_sleep(true);
}
END_TEST

START_TEST(sleep__a_watched_descriptor_ends_sleep_until_it_is_read)
{
    struct rdt_uring *a = open_with(false);
    int fd = eventfd(0, EFD_CLOEXEC);
    uint64_t value = 1;
    uint64_t until;

    ck_assert_int_eq(rdt_uring_watch(a, fd), 0);
    ck_assert_int_eq(write(fd, &value, sizeof value), sizeof value);
    for (int i = 0; i < 3; i++)
        ck_assert_int_eq(rdt_uring_wait(a, UINT64_MAX), 0);
    ck_assert_int_eq(read(fd, &value, sizeof value), sizeof value);
    ck_assert_int_eq(rdt_uring_wait(a, 0), 0);
    until = rdt_uring_now(a) + second / 100;
    while (rdt_uring_now(a) < until)
        ck_assert_int_eq(rdt_uring_wait(a, until), 0);
    for (int i = 1; i < 8; i++)
        ck_assert_int_eq(rdt_uring_watch(a, fd), 0);
    ck_assert_int_eq(rdt_uring_watch(a, fd), RDT_ELIMIT);
    close(fd);
    rdt_uring_free(a);
}
END_TEST

START_TEST(sleep__what_cannot_wake_costs_no_sleep)
{
    struct rdt_uring *a = open_with(false);
    FILE *file = tmpfile();
    int fd = eventfd(0, EFD_CLOEXEC);
    uint64_t until;

    ck_assert_ptr_nonnull(file);
    ck_assert_int_eq(rdt_uring_watch(a, fileno(file)), RDT_ESYS);
    fclose(file);
    ck_assert_int_eq(rdt_uring_watch(a, -1), RDT_ESYS);
    ck_assert_int_eq(rdt_uring_watch(a, fd), 0);
    close(fd);
    until = rdt_uring_now(a) + second / 50;
    while (rdt_uring_now(a) < until)
        ck_assert_int_eq(rdt_uring_wait(a, until), 0);
    ck_assert_uint_le(stats_of(a).submits, 5);
    rdt_uring_free(a);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("sleep");
    TCase *tc = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

    if (!backend_is_possible())
        return 77;
    tcase_add_test(tc, sleep__sleep_lasts_until_its_time);
    tcase_add_test(tc, sleep__wake_ends_sleep);
    tcase_add_test(tc, sleep__a_wake_outlives_waits_that_do_not_sleep);
    tcase_add_test(tc, sleep__wake_ends_spinning);
    tcase_add_test(tc, sleep__a_watched_descriptor_ends_sleep_until_it_is_read);
    tcase_add_test(tc, sleep__what_cannot_wake_costs_no_sleep);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? 1 : 0;
}
