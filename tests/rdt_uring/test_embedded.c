/* SPDX-License-Identifier: MIT */
/* The driver inside a program's own loop: polling, and a close that waits. */
#include "backend.h"
#include "tests/rdt/suite.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <rdt/socket.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

static struct rdt_uring *driver;
static struct rdt_endpoint *ep;
static struct rdt_conn conn;
static struct rdt_listener *listener;
static struct rdt_socket *peer;
static uint8_t body[300000];

/* With no pings there is no timer: a descriptor that fails to wake the loop hangs the test. */
static struct rdt_event await(enum rdt_event_kind kind)
{
    struct pollfd fd = {.fd = rdt_uring_fd(driver), .events = POLLIN};
    struct rdt_event event;

    for (;;) {
        while (rdt_next_event(ep, &event)) {
            if (event.kind == kind)
                return event;
        }
        poll(&fd, 1, rdt_uring_timeout_ms(driver, ep));
        ck_assert_int_eq(rdt_uring_turn(driver, ep, 0, false), 0);
    }
}

static void send_body(size_t len)
{
    const struct rdt_message message = {.body = body, .body_len = len, .ordered = true};

    ck_assert_int_eq(rdt_send(ep, conn, &message, rdt_uring_now(driver)), 0);
}

static void start(uint64_t buffer_bytes)
{
    const struct rdt_config endpoint = {.size = sizeof endpoint,
                                        .connections_max = 1,
                                        .dead_ns = RDT_FOREVER,
                                        .ping_ns = RDT_FOREVER - 1};
    const struct rdt_socket_config config = {
        .size = sizeof config, .endpoint = &endpoint, .buffer_bytes = buffer_bytes};
    const struct rdt_uring_config own = {.size = sizeof own, .backend = wanted_backend()};
    struct rdt_addr address;

    ck_assert_int_eq(rdt_listen(&listener, "127.0.0.1:0", &config), 0);
    rdt_listener_address(listener, &address);
    ck_assert_int_eq(rdt_uring_open(&driver, &own), 0);
    ck_assert_int_eq(rdt_open(&ep, &endpoint), 0);
    ck_assert_int_eq(rdt_connect(ep, &address, rdt_uring_now(driver), &conn), 0);
    ck_assert_ptr_null(rdt_user(ep, conn));
    ck_assert_int_eq(rdt_set_user(ep, conn, body), 0);
    ck_assert_ptr_eq(await(RDT_EV_CONNECTED).user, body);
    send_body(1);
    await(RDT_EV_RELEASED);
    ck_assert_int_eq(rdt_accept(listener, &peer, RDT_FOREVER), 0);
}

static void stop(void)
{
    rdt_socket_close(peer, 0);
    ck_assert_ptr_eq(await(RDT_EV_CLOSED).user, body);
    ck_assert_int_eq(rdt_set_user(ep, conn, body), RDT_ECONN);
    rdt_listener_close(listener);
    rdt_uring_free(driver);
    rdt_free(ep);
}

/* Never returns if the driver would keep an idle loop busy. */
static void run_until_idle(struct pollfd *fd)
{
    while (rdt_uring_timeout_ms(driver, ep) != -1 || poll(fd, 1, 0) != 0)
        ck_assert_int_eq(rdt_uring_turn(driver, ep, 0, false), 0);
}

START_TEST(embedded__an_idle_loop_sleeps_until_there_is_work)
{
    struct pollfd fd = {.events = POLLIN};

    start(0);
    fd.fd = rdt_uring_fd(driver);
    for (int i = 0; i < 20; i++) {
        run_until_idle(&fd);
        rdt_uring_wake(driver);
        ck_assert_int_eq(poll(&fd, 1, -1), 1);
        run_until_idle(&fd);
        ck_assert_int_eq(rdt_socket_send(peer, "abc", 3, 0), 0);
        ck_assert_int_eq(poll(&fd, 1, -1), 1);
        ck_assert_uint_eq(await(RDT_EV_MESSAGE).len, 3);
        run_until_idle(&fd);
        send_body(1);
        ck_assert_int_eq(rdt_uring_timeout_ms(driver, ep), 0);
        await(RDT_EV_RELEASED);
    }
    stop();
}
END_TEST

static int count_ready(int epoll_fd, int timeout_ms)
{
    struct epoll_event event;
    int count;

    do {
        count = epoll_wait(epoll_fd, &event, 1, timeout_ms);
    } while (count < 0 && errno == EINTR);
    return count;
}

static void run_until_epoll_is_idle(int epoll_fd)
{
    while (rdt_uring_timeout_ms(driver, ep) != -1 || count_ready(epoll_fd, 0) != 0)
        ck_assert_int_eq(rdt_uring_turn(driver, ep, 0, false), 0);
}

/* poll asks the descriptor before it sleeps, which can hide a missing wake-up.  epoll does not. */
START_TEST(embedded__every_source_wakes_epoll)
{
    const int epoll_fd = epoll_create1(0);
    const int watched = eventfd(0, 0);
    struct epoll_event interest = {.events = EPOLLIN};
    eventfd_t count;

    start(0);
    ck_assert_int_eq(rdt_uring_watch(driver, watched), 0);
    ck_assert_int_eq(epoll_ctl(epoll_fd, EPOLL_CTL_ADD, rdt_uring_fd(driver), &interest), 0);
    for (int i = 0; i < 5; i++) {
        run_until_epoll_is_idle(epoll_fd);
        rdt_uring_wake(driver);
        ck_assert_int_eq(count_ready(epoll_fd, -1), 1);

        run_until_epoll_is_idle(epoll_fd);
        ck_assert_int_eq(eventfd_write(watched, 1), 0);
        ck_assert_int_eq(count_ready(epoll_fd, -1), 1);
        ck_assert_int_eq(eventfd_read(watched, &count), 0);

        run_until_epoll_is_idle(epoll_fd);
        ck_assert_int_eq(rdt_socket_send(peer, "abc", 3, 0), 0);
        ck_assert_int_eq(count_ready(epoll_fd, -1), 1);
        ck_assert_uint_eq(await(RDT_EV_MESSAGE).len, 3);
    }
    stop();
    close(watched);
    close(epoll_fd);
}
END_TEST

START_TEST(embedded__arming_keeps_earlier_work)
{
    struct pollfd fd = {.events = POLLIN};

    start(0);
    fd.fd = rdt_uring_fd(driver);
    run_until_idle(&fd);
    rdt_uring_wake(driver);
    ck_assert_int_eq(poll(&fd, 1, -1), 1);
    ck_assert(rdt_uring_timeout_ms(driver, ep) == 0 || poll(&fd, 1, 0) == 1);
    stop();
}
END_TEST

/* The copy keeps the file open, as a child process would. */
START_TEST(embedded__a_closed_watch_lets_the_loop_sleep)
{
    struct pollfd fd = {.events = POLLIN};
    const int watched = eventfd(0, 0);
    const int copy = dup(watched);

    start(0);
    fd.fd = rdt_uring_fd(driver);
    ck_assert_int_eq(rdt_uring_watch(driver, watched), 0);
    run_until_idle(&fd);
    close(watched);
    ck_assert_int_eq(eventfd_write(copy, 1), 0);
    run_until_idle(&fd);

    ck_assert_int_eq(dup2(copy, watched), watched);
    ck_assert_int_eq(rdt_uring_watch(driver, watched), 0);
    ck_assert_int_eq(poll(&fd, 1, 0), 1);
    close(watched);
    stop();
    close(copy);
}
END_TEST

/* The file is replaced after the driver's first turn, but before the loop's first sleep. */
static void replace_watched_file(int replacement)
{
    const struct rdt_config endpoint = {.size = sizeof endpoint, .connections_max = 1};
    const struct rdt_uring_config config = {.size = sizeof config, .backend = wanted_backend()};
    struct pollfd fd = {.events = POLLIN};
    const int watched = eventfd(0, 0);

    ck_assert_int_eq(rdt_uring_open(&driver, &config), 0);
    ck_assert_int_eq(rdt_open(&ep, &endpoint), 0);
    fd.fd = rdt_uring_fd(driver);
    ck_assert_int_eq(rdt_uring_watch(driver, watched), 0);
    ck_assert_int_eq(rdt_uring_turn(driver, ep, 0, false), 0);
    ck_assert_int_eq(dup2(replacement, watched), watched);
    run_until_idle(&fd);
    rdt_uring_free(driver);
    rdt_free(ep);
    close(watched);
    close(replacement);
}

START_TEST(embedded__a_reused_descriptor_number_lets_the_loop_sleep)
{
    replace_watched_file(eventfd(1, 0));
    replace_watched_file(open("/dev/null", O_RDONLY));
}
END_TEST

static _Thread_local int epoll_ctl_error; /* 0 lets the calls through. */

int real_epoll_ctl(int epoll_fd, int operation, int fd,
                   struct epoll_event *event) __asm__("__real_epoll_ctl");
int failing_epoll_ctl(int epoll_fd, int operation, int fd,
                      struct epoll_event *event) __asm__("__wrap_epoll_ctl");

int failing_epoll_ctl(int epoll_fd, int operation, int fd, struct epoll_event *event)
{
    if (epoll_ctl_error == 0)
        return real_epoll_ctl(epoll_fd, operation, fd, event);
    errno = epoll_ctl_error;
    return -1;
}

START_TEST(embedded__a_refused_watch_is_reported_and_takes_no_slot)
{
    enum { ATTEMPTS = 20 /* more than the driver has slots */ };
    struct pollfd fd = {.events = POLLIN};
    const int watched = eventfd(0, 0);

    start(0);
    fd.fd = rdt_uring_fd(driver);
    for (int i = 0; i < ATTEMPTS; i++) {
        epoll_ctl_error = i % 2 ? ENOMEM : ENOSPC;
        const int status = rdt_uring_watch(driver, watched);
        const int cause = errno;

        ck_assert_int_eq(status, RDT_ESYS);
        ck_assert_int_eq(cause, epoll_ctl_error);
    }
    epoll_ctl_error = 0;

    ck_assert_int_eq(rdt_uring_watch(driver, watched), 0);
    run_until_idle(&fd);
    ck_assert_int_eq(eventfd_write(watched, 1), 0);
    ck_assert_int_eq(poll(&fd, 1, 0), 1);
    stop();
    close(watched);
}
END_TEST

START_TEST(embedded__close_waits_for_delivery)
{
    size_t len;

    start(0);
    send_body(sizeof body);
    ck_assert_int_eq(rdt_uring_close(driver, ep, conn, RDT_FOREVER), 0);
    ck_assert_int_eq(await(RDT_EV_RELEASED).status, RDT_OK);
    for (int i = 0; i < 2; i++)
        ck_assert_int_eq(rdt_socket_receive(peer, body, sizeof body, &len, RDT_FOREVER), 0);
    ck_assert_uint_eq(len, sizeof body);
    ck_assert_int_eq(rdt_socket_receive(peer, NULL, 0, &len, RDT_FOREVER), RDT_ECLOSED);
    stop();
}
END_TEST

START_TEST(embedded__close_reports_what_was_not_delivered)
{
    start(1); /* the unread first message fills the peer's queue */
    send_body(sizeof body);
    ck_assert_int_eq(rdt_uring_close(driver, ep, conn, 10000000), RDT_ETIMEDOUT);
    ck_assert_int_eq(rdt_uring_close(driver, ep, conn, RDT_FOREVER), RDT_ABORTED);
    stop();
}
END_TEST

START_TEST(embedded__the_versions_agree)
{
    const int number = rdt_version_number();
    char text[40];

    snprintf(text, sizeof text, "%d.%d.%d", number / 10000, number / 100 % 100, number % 100);
    ck_assert_str_eq(rdt_version(), text);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {embedded__an_idle_loop_sleeps_until_there_is_work,
                                  embedded__every_source_wakes_epoll,
                                  embedded__arming_keeps_earlier_work,
                                  embedded__a_closed_watch_lets_the_loop_sleep,
                                  embedded__a_reused_descriptor_number_lets_the_loop_sleep,
                                  embedded__a_refused_watch_is_reported_and_takes_no_slot,
                                  embedded__close_waits_for_delivery,
                                  embedded__close_reports_what_was_not_delivered,
                                  embedded__the_versions_agree};

    return backend_is_possible() ? SUITE_MAIN(argc, argv, "embedded", tests) : 77;
}
