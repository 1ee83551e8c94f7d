/* SPDX-License-Identifier: MIT */
/* Opening a driver: what is refused, who may, and what the system says about routes. */
#include "tests/rdt_uring/backend.h"
#include "tests/rdt_uring/filter.h"

#include <check.h>
#include <errno.h>
#include <netinet/in.h>
#include <rdt/uring.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#ifndef __NR_epoll_pwait2 /* headers before Linux 5.11 */
#define __NR_epoll_pwait2 441
#endif

static struct rdt_uring *open_default(void)
{
    const struct rdt_uring_config config = {
        .size = sizeof config, .bind = rdt_addr_v4(127, 0, 0, 1, 0), .backend = wanted_backend()};
    struct rdt_uring *u = NULL;

    ck_assert_int_eq(rdt_uring_open(&u, &config), 0);
    return u;
}

static void expect_fault(struct rdt_uring_config config, const char *expected)
{
    struct rdt_uring *u = NULL;
    char why[120] = "";

    config.size = sizeof config;
    ck_assert_int_eq(rdt_uring_open(&u, &config), RDT_EINVAL);
    config.why = why;
    config.why_cap = sizeof why;
    ck_assert_int_eq(rdt_uring_open(&u, &config), RDT_EINVAL);
    ck_assert_str_eq(why, expected);
    ck_assert_ptr_null(u);
}

START_TEST(open__a_wrong_field_is_named)
{
    const char *const receive[] = {"receive_buffers is 3; it must be a power of two up to 4096",
                                   "receive_buffers is 8192; it must be a power of two up to 4096"};

    expect_fault((struct rdt_uring_config){.receive_buffers = 3}, receive[0]);
    expect_fault((struct rdt_uring_config){.receive_buffers = 8192}, receive[1]);
    expect_fault((struct rdt_uring_config){.send_buffers = 4097},
                 "send_buffers is 4097; the maximum is 4096");
    expect_fault((struct rdt_uring_config){.backend = (enum rdt_uring_backend)3},
                 "backend is 3; the maximum is 2");
}
END_TEST

START_TEST(open__bad_configurations_are_refused)
{
    struct rdt_uring *u = NULL;
    char why[120] = "", expected[120], text[RDT_ADDR_TEXT_MAX];
    struct rdt_uring_config config = {
        .size = 0, .backend = wanted_backend(), .why = why, .why_cap = sizeof why};
    struct rdt_uring *taken = open_default();

    ck_assert_int_eq(rdt_uring_open(&u, &config), RDT_EINVAL);
    config.size = sizeof config;
    config.bind = rdt_uring_local(taken);
    ck_assert_int_eq(rdt_uring_open(&u, &config), RDT_ESYS);
    ck_assert_int_eq(errno, EADDRINUSE);
    rdt_addr_format(&config.bind, text);
    snprintf(expected, sizeof expected, "cannot listen at %s: %s", text, strerror(EADDRINUSE));
    ck_assert_str_eq(why, expected);
    ck_assert_ptr_null(u);
    rdt_uring_free(taken);
    rdt_uring_free(NULL);
}
END_TEST

/* Whatever was armed on the socket: a program may open its port again at once. */
START_TEST(open__a_port_is_free_after_rdt_uring_free)
{
    const uint64_t ms = 1000000;
    struct rdt_config config = {.size = sizeof config};
    struct rdt_uring *u = open_default();
    struct rdt_uring_config driver = {
        .size = sizeof driver, .bind = rdt_uring_local(u), .backend = wanted_backend()};
    struct rdt_endpoint *ep;

    rdt_uring_entropy(config.entropy);
    ck_assert_int_eq(rdt_open(&ep, &config), 0);
    for (int i = 0; i < 50; i++) {
        ck_assert_int_eq(rdt_uring_turn(u, ep, rdt_uring_now(u) + ms, true), 0);
        rdt_uring_free(u);
        ck_assert_int_eq(rdt_uring_open(&u, &driver), 0);
    }
    rdt_uring_free(u);
    rdt_free(ep);
}
END_TEST

/* Opens the port in a child, receives there, and kills it. */
static void be_killed_at(const struct rdt_uring_config *driver)
{
    int ready[2];
    char byte;
    pid_t pid;

    ck_assert_int_eq(pipe(ready), 0);
    pid = fork();
    ck_assert_int_ge(pid, 0);
    if (pid == 0) {
        struct rdt_uring *u;

        if (rdt_uring_open(&u, driver) || rdt_uring_wait(u, 0) || write(ready[1], "", 1) != 1)
            _exit(1);
        pause();
        _exit(1);
    }
    close(ready[1]);
    ck_assert_int_eq(read(ready[0], &byte, 1), 1);
    close(ready[0]);
    ck_assert_int_eq(kill(pid, SIGKILL), 0);
    ck_assert_int_eq(waitpid(pid, NULL, 0), pid);
}

START_TEST(open__a_port_is_free_after_a_kill)
{
    struct rdt_uring *u = open_default();
    const struct rdt_uring_config driver = {
        .size = sizeof driver, .bind = rdt_uring_local(u), .backend = wanted_backend()};

    for (int i = 0; i < 10; i++) {
        rdt_uring_free(u);
        be_killed_at(&driver);
        ck_assert_int_eq(rdt_uring_open(&u, &driver), 0);
    }
    rdt_uring_free(u);
}
END_TEST

static uint64_t resident_bytes(void)
{
    FILE *file = fopen("/proc/self/statm", "r");
    char line[100];
    char *resident;

    ck_assert_ptr_nonnull(file);
    ck_assert_ptr_nonnull(fgets(line, sizeof line, file));
    fclose(file);
    strtoul(line, &resident, 10); /* all of them come first */
    return strtoul(resident, NULL, 10) * (uint64_t)sysconf(_SC_PAGESIZE);
}

/* Who has a socket for each of many endpoints gives them few buffers, and pays for no more. */
START_TEST(open__few_buffers_take_little_memory)
{
    enum { DRIVERS = 32, EACH_MAX = 512 << 10 };
    const struct rdt_uring_config config = {.size = sizeof config,
                                            .bind = rdt_addr_v4(127, 0, 0, 1, 0),
                                            .backend = wanted_backend(),
                                            .receive_buffers = 2,
                                            .send_buffers = 2};
    struct rdt_uring *u[DRIVERS];
    const uint64_t before = resident_bytes();

    for (int i = 0; i < DRIVERS; i++)
        ck_assert_int_eq(rdt_uring_open(&u[i], &config), 0);
    ck_assert_uint_le(resident_bytes(), before + (uint64_t)DRIVERS * EACH_MAX);
    for (int i = 0; i < DRIVERS; i++)
        rdt_uring_free(u[i]);
}
END_TEST

/* ---------- in a child process, which ends with what the function returns ---------- */

static int in_child(int (*function)(void))
{
    pid_t pid = fork();
    int status;

    ck_assert_int_ge(pid, 0);
    if (pid == 0)
        _exit(function());
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    return status;
}

static bool become_nobody(void)
{
    return getuid() != 0 || (setgid(65534) == 0 && setuid(65534) == 0);
}

static bool may_lock(rlim_t bytes)
{
    const struct rlimit limit = {.rlim_cur = bytes, .rlim_max = bytes};

    return setrlimit(RLIMIT_MEMLOCK, &limit) == 0 && become_nobody();
}

static int open_with_little_lockable_memory(void)
{
    struct rdt_uring_config config = {.size = sizeof config, .backend = wanted_backend()};
    struct rdt_uring_stats stats = {.size = sizeof stats};
    struct rdt_uring *u;

    if (!may_lock(65536))
        return 1;
    if (rdt_uring_open(&u, &config) || rdt_uring_wait(u, 0))
        return 2;
    rdt_uring_stats(u, &stats);
    if (stats.receive_buffer_granted == 0)
        return 3;
    rdt_uring_free(u);
    return 0;
}

START_TEST(open__opens_as_an_ordinary_user)
{
    ck_assert_int_eq(in_child(open_with_little_lockable_memory), 0);
}
END_TEST

/* Whether opening fails with RDT_ESYS, this errno and a reason that contains `expected`. */
static bool is_refused(enum rdt_uring_backend backend, int error, const char *expected)
{
    char why[200] = "";
    const struct rdt_uring_config config = {
        .size = sizeof config, .why = why, .why_cap = sizeof why, .backend = backend};
    struct rdt_uring *u = NULL;

    if (rdt_uring_open(&u, &config) != RDT_ESYS || errno != error || u)
        return false;
    if (strstr(why, expected) && !strchr(why, '\n'))
        return true;
    puts(why);
    return false;
}

static bool is_there(const struct rdt_uring *from, struct rdt_uring *to, size_t len)
{
    const uint64_t until = rdt_uring_now(from) + UINT64_C(2000000000);
    struct rdt_addr sender = rdt_uring_local(from);
    struct rdt_arrival got;

    while (!rdt_uring_next_arrival(to, &got))
        if (rdt_uring_now(to) >= until || rdt_uring_wait(to, until))
            return false;
    return got.len == len && rdt_addr_equal(&got.from, &sender);
}

/* Whether a program that asks for no backend gets epoll, is told why, and moves a datagram. */
static bool falls_back(int refused)
{
    const struct rdt_uring_config config = {.size = sizeof config,
                                            .bind = rdt_addr_v4(127, 0, 0, 1, 0)};
    struct rdt_uring_stats stats = {.size = sizeof stats};
    struct rdt_train train = {.len = 9, .segment_len = 9};
    struct rdt_uring *u[2] = {NULL, NULL};
    bool ok = true;
    size_t cap;

    for (int i = 0; i < 2; i++) {
        if (rdt_uring_open(&u[i], &config))
            return false;
        rdt_uring_stats(u[i], &stats);
        ok = ok && stats.backend == RDT_BACKEND_EPOLL && stats.io_uring_refused == refused;
    }
    train.to = rdt_uring_local(u[1]);
    memset(rdt_uring_train_buffer(u[0], &cap), 1, train.len);
    rdt_uring_send_train(u[0], &train);
    ok = ok && rdt_uring_wait(u[0], 0) == 0 && is_there(u[0], u[1], train.len);
    rdt_uring_free(u[0]);
    rdt_uring_free(u[1]);
    return ok;
}

static int open_without_lockable_memory(void)
{
    const struct rdt_uring_config config = {.size = sizeof config, .backend = RDT_BACKEND_IO_URING};
    struct rdt_uring *u;

    if (!may_lock(0))
        return 1;
    if (rdt_uring_open(&u, &config) == 0) /* a kernel that does not count it */
        return rdt_uring_wait(u, 0) ? 2 : 0;
    if (!is_refused(RDT_BACKEND_IO_URING, ENOMEM, "0 KiB (ulimit -l)"))
        return 3;
    return falls_back(ENOMEM) ? 0 : 4;
}

START_TEST(open__too_little_lockable_memory_names_the_limit)
{
    ck_assert_int_eq(in_child(open_without_lockable_memory), 0);
}
END_TEST

static int open_clamped(void)
{
    struct rdt_uring_config config = {
        .size = sizeof config, .socket_bytes = 1u << 30, .backend = wanted_backend()};
    struct rdt_uring_stats stats = {.size = sizeof stats};
    struct rdt_uring *u;

    if (!become_nobody())
        return 1;
    if (rdt_uring_open(&u, &config))
        return 2;
    rdt_uring_stats(u, &stats);
    rdt_uring_free(u);
    if (!stats.clamped || stats.buffer_asked != 1u << 30)
        return 3;
    if (stats.receive_buffer_granted == 0 || stats.receive_buffer_granted >= 1u << 30)
        return 4;
    config.socket_bytes = 65536;
    if (rdt_uring_open(&u, &config))
        return 5;
    rdt_uring_stats(u, &stats);
    rdt_uring_free(u);
    return stats.clamped || stats.send_buffer_granted != 65536 ? 6 : 0;
}

START_TEST(open__T36_a_clamped_socket_says_so)
{
    ck_assert_int_eq(in_child(open_clamped), 0);
}
END_TEST

static int open_refused(unsigned call, int error, const char *expected)
{
    if (!filter_forbid(call, (unsigned)error))
        return 1;
    if (!is_refused(RDT_BACKEND_IO_URING, error, expected))
        return 2;
    return falls_back(error) ? 0 : 3;
}

static int open_forbidden(void)
{
    return open_refused(__NR_io_uring_setup, EPERM, "io_uring is ");
}

static int open_hidden(void)
{
    return open_refused(__NR_io_uring_setup, ENOSYS, "this kernel has no io_uring");
}

static int open_unusable(void)
{
    return open_refused(__NR_io_uring_enter, EPERM, "io_uring is ");
}

static int open_old(void)
{
    return open_refused(__NR_io_uring_setup, EINVAL, "too old");
}

START_TEST(open__io_uring_forbidden_says_what_to_allow)
{
    ck_assert_int_eq(in_child(open_forbidden), 0);
    ck_assert_int_eq(in_child(open_hidden), 0);
    ck_assert_int_eq(in_child(open_unusable), 0);
    ck_assert_int_eq(in_child(open_old), 0);
}
END_TEST

static int open_with_nothing(void)
{
    char expected[96];

    snprintf(expected, sizeof expected, "epoll: %s", strerror(ENOMEM));
    if (!filter_forbid(__NR_io_uring_setup, EPERM) || !filter_forbid(__NR_epoll_create1, ENOMEM))
        return 1;
    return is_refused(RDT_BACKEND_AUTO, ENOMEM, expected) ? 0 : 2;
}

START_TEST(open__neither_backend_is_an_error)
{
    ck_assert_int_eq(in_child(open_with_nothing), 0);
}
END_TEST

/* Filters written before Linux 5.11 do not know how to sleep for less than a millisecond. */
static int sleep_without_pwait2(void)
{
    const struct rdt_uring_config config = {.size = sizeof config, .backend = RDT_BACKEND_EPOLL};
    struct rdt_uring_stats stats = {.size = sizeof stats};
    struct rdt_uring *u;
    uint64_t until;

    if (!filter_forbid(__NR_epoll_pwait2, EPERM) || rdt_uring_open(&u, &config))
        return 1;
    until = rdt_uring_now(u) + 20000000;
    while (rdt_uring_now(u) < until)
        if (rdt_uring_wait(u, until))
            return 2;
    rdt_uring_stats(u, &stats);
    if (stats.submits > 10)
        return 3;
    rdt_uring_wake(u);
    if (rdt_uring_wait(u, UINT64_MAX))
        return 4;
    rdt_uring_free(u);
    return 0;
}

START_TEST(open__an_old_filter_lets_epoll_sleep)
{
    ck_assert_int_eq(in_child(sleep_without_pwait2), 0);
}
END_TEST

/* Returns the number of the first check that fails. */
static int open_any_address_as_ipv4(void)
{
    struct rdt_uring_config config = {.size = sizeof config, .backend = wanted_backend()};
    struct rdt_uring *u = NULL;

    if (rdt_uring_open(&u, &config) != 0)
        return 2;
    const struct rdt_addr local = rdt_uring_local(u), any = rdt_addr_v4(0, 0, 0, 0, local.port);
    if (local.port == 0 || !rdt_addr_equal(&local, &any))
        return 3;
    config.bind.port = local.port; /* a port that is asked for must not become "any port" */
    if (rdt_uring_open(&u, &config) != RDT_ESYS || errno != EADDRINUSE)
        return 4;
    config.bind = (struct rdt_addr){.ip[15] = 1}; /* ::1 has no counterpart in IPv4 */
    return rdt_uring_open(&u, &config) == RDT_ESYS ? 0 : 5;
}

static int open_without_ipv6_sockets(void)
{
    if (!filter_forbid_argument(__NR_socket, 0, AF_INET6, EAFNOSUPPORT))
        return 1;
    return open_any_address_as_ipv4();
}

static int open_without_ipv6_addresses(void)
{
    if (!filter_forbid_argument(__NR_bind, 2, sizeof(struct sockaddr_in6), EADDRNOTAVAIL))
        return 1;
    return open_any_address_as_ipv4();
}

START_TEST(open__without_ipv6_any_address_is_that_of_ipv4)
{
    ck_assert_int_eq(in_child(open_without_ipv6_sockets), 0);
    ck_assert_int_eq(in_child(open_without_ipv6_addresses), 0);
}
END_TEST

static bool can_open(enum rdt_uring_backend backend)
{
    const struct rdt_uring_config config = {.size = sizeof config, .backend = backend};
    struct rdt_uring *u = NULL;

    if (rdt_uring_open(&u, &config) != 0)
        return false;
    rdt_uring_free(u);
    return true;
}

/* With one descriptor more each time, until there are enough. */
static int open_with_few_descriptors(void)
{
    const int first = dup(STDIN_FILENO);
    const struct rdt_uring_config config = {.size = sizeof config, .backend = wanted_backend()};
    struct rdt_uring *u = NULL;
    struct rlimit limit;
    int refused = 0;

    if (first < 0 || getrlimit(RLIMIT_NOFILE, &limit))
        return 1;
    close(first);
    for (limit.rlim_cur = (rlim_t)first;; limit.rlim_cur++) {
        if (setrlimit(RLIMIT_NOFILE, &limit) || limit.rlim_cur > (rlim_t)first + 10)
            return 2;
        if (rdt_uring_open(&u, &config) == 0)
            break;
        if (!is_refused(wanted_backend(), EMFILE, "ulimit -n"))
            return 3;
        /* epoll needs one descriptor less than io_uring. */
        if (can_open(RDT_BACKEND_EPOLL) ? !can_open(RDT_BACKEND_AUTO)
                                        : !is_refused(RDT_BACKEND_AUTO, EMFILE, "ulimit -n"))
            return 5;
        refused++;
    }
    rdt_uring_free(u);
    return refused >= 2 && dup(STDIN_FILENO) == first ? 0 : 4; /* nothing was left open */
}

START_TEST(open__every_descriptor_may_be_one_too_many)
{
    ck_assert_int_eq(in_child(open_with_few_descriptors), 0);
}
END_TEST

START_TEST(open__route_of_loopback_takes_the_largest_datagram)
{
    struct rdt_addr v4 = rdt_addr_v4(127, 0, 0, 1, 9);
    struct rdt_addr v6 = {.ip = {[15] = 1}, .port = 9};
    struct rdt_addr nowhere = {.ip = {0x20, 0x01, 0x0d, 0xb8}};

    ck_assert_uint_eq(rdt_uring_route_datagram(&v4), 65507);
    ck_assert_uint_eq(rdt_uring_route_datagram(&v6), 65488);
    ck_assert_uint_ge(rdt_uring_route_datagram(&nowhere), 1232);
}
END_TEST

START_TEST(open__entropy_differs)
{
    uint8_t a[32] = {0};
    uint8_t b[32] = {0};

    ck_assert_int_eq(rdt_uring_entropy(a), 0);
    ck_assert_int_eq(rdt_uring_entropy(b), 0);
    ck_assert_mem_ne(a, b, sizeof a);
}
END_TEST

static bool has_liburing(void)
{
    const struct rdt_uring_config config = {.size = sizeof config,
                                            .bind = rdt_addr_v4(127, 0, 0, 1, 0)};
    struct rdt_uring_stats stats = {.size = sizeof stats};
    struct rdt_uring *u = NULL;

    if (rdt_uring_open(&u, &config) == 0) {
        rdt_uring_stats(u, &stats);
        rdt_uring_free(u);
    }
    return stats.io_uring_refused != ENOPKG;
}

int main(void)
{
    Suite *suite = suite_create("open");
    TCase *tc = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

    if (!backend_is_possible())
        return 77;
    tcase_add_test(tc, open__a_wrong_field_is_named);
    tcase_add_test(tc, open__bad_configurations_are_refused);
    tcase_add_test(tc, open__a_port_is_free_after_rdt_uring_free);
    tcase_add_test(tc, open__a_port_is_free_after_a_kill);
    tcase_add_test(tc, open__few_buffers_take_little_memory);
    tcase_add_test(tc, open__opens_as_an_ordinary_user);
    tcase_add_test(tc, open__T36_a_clamped_socket_says_so);
    if (has_liburing()) {
        tcase_add_test(tc, open__too_little_lockable_memory_names_the_limit);
        tcase_add_test(tc, open__io_uring_forbidden_says_what_to_allow);
    }
    tcase_add_test(tc, open__neither_backend_is_an_error);
    tcase_add_test(tc, open__an_old_filter_lets_epoll_sleep);
    tcase_add_test(tc, open__without_ipv6_any_address_is_that_of_ipv4);
    tcase_add_test(tc, open__every_descriptor_may_be_one_too_many);
    tcase_add_test(tc, open__route_of_loopback_takes_the_largest_datagram);
    tcase_add_test(tc, open__entropy_differs);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? 1 : 0;
}
