/* SPDX-License-Identifier: MIT */
/*
 * Datagrams larger than the route: a network namespace of our own, whose loopback device has the
 * MTU of Ethernet, and one in which a router stands between the peers.  Needs root and iproute2;
 * exit 77 without.
 */
#include "tests/rdt_uring/backend.h"
#include "tests/rdt_uring/netns.h"
#include "tests/rdt_uring/peers.h"

#include <check.h>
#include <errno.h>
#include <net/if.h>
#include <rdt/uring.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

static bool enter_narrow_network(void)
{
    struct ifreq mtu = {.ifr_name = "lo", .ifr_mtu = 1500};
    struct ifreq up = {.ifr_name = "lo", .ifr_flags = IFF_UP | IFF_RUNNING};
    int control;
    bool ok;

    if (unshare(CLONE_NEWNET) < 0)
        return false;
    control = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    ok = ioctl(control, SIOCSIFMTU, &mtu) == 0 && ioctl(control, SIOCSIFFLAGS, &up) == 0;
    close(control);
    return ok;
}

static struct rdt_uring *open_driver(void)
{
    struct rdt_uring_config config = {
        .size = sizeof config, .bind = rdt_addr_v4(127, 0, 0, 1, 0), .backend = wanted_backend()};
    struct rdt_uring *u = NULL;

    ck_assert_int_eq(rdt_uring_open(&u, &config), 0);
    return u;
}

START_TEST(narrow__what_is_too_large_is_refused_and_told)
{
    static const size_t segments[] = {4000, 11000}; /* a train, and a single datagram */
    struct rdt_uring *a = open_driver();
    struct rdt_uring *b = open_driver();
    struct rdt_addr to = rdt_uring_local(b);
    struct rdt_uring_stats stats = {.size = sizeof stats};

    for (size_t i = 0; i < 2; i++) {
        struct rdt_train train = {.to = to, .len = 11000, .segment_len = segments[i]};
        struct rdt_addr peer;
        uint32_t fits;
        size_t cap;

        ck_assert(!rdt_uring_next_narrow(a, &peer, &fits));
        memset(rdt_uring_train_buffer(a, &cap), 1, train.len);
        rdt_uring_send_train(a, &train);
        ck_assert_int_eq(rdt_uring_wait(a, 0), 0);
        ck_assert(rdt_uring_next_narrow(a, &peer, &fits));
        ck_assert(rdt_addr_equal(&peer, &to));
        ck_assert_uint_eq(fits, 1472);
    }
    rdt_uring_stats(a, &stats);
    ck_assert_uint_gt(stats.send_errors, 0);
    ck_assert_int_eq(stats.last_send_error, 0);
    ck_assert(stats.gso);
    rdt_uring_free(a);
    rdt_uring_free(b);
}
END_TEST

static uint64_t datagram_of(const struct client *c)
{
    struct rdt_stats stats = {.size = sizeof stats};

    ck_assert_int_eq(rdt_conn_stats(c->peer.ep, c->conn, &stats), 0);
    return stats.datagram_bytes;
}

START_TEST(narrow__endpoints_find_what_fits)
{
    static const size_t sizes[] = {3 << 20};
    const struct rdt_addr any = rdt_addr_v4(127, 0, 0, 1, 0);
    struct server s = {.peer = peer_open((struct rdt_uring_config){.size = 0}, any, 65507, true)};
    struct client c = {.peer = peer_open((struct rdt_uring_config){.size = 0}, any, 65507, false),
                       .sizes = sizes};

    server_start(&s);
    client_connect(&c, rdt_uring_local(s.peer.u));
    client_ask(&c, 0, sizes[0]);
    client_await(&c, 1);
    ck_assert_uint_eq(datagram_of(&c), 1472);
    hang_up(&c, &s);
    peer_close(&c.peer);
    peer_close(&s.peer);
}
END_TEST

/* Ours, v0 - v1 of a router - w0 of the router, w1 of the server.  The pid of the router's. */
static int route_to(int server_pid)
{
    const int router = netns_fork();

    netns_enter();
    netns_run("ip link add v0 type veth peer name v1 netns %d", router);
    netns_run("ip addr add 10.0.0.1/24 dev v0 && ip link set v0 up");
    netns_run("ip route add 10.0.1.0/24 via 10.0.0.254");
    netns_run("nsenter -t %d -n sh -c 'ip addr add 10.0.0.254/24 dev v1 && ip link set v1 up &&"
              " ip link add w0 type veth peer name w1 netns %d && ip link set w0 up &&"
              " ip addr add 10.0.1.254/24 dev w0 && echo 1 >/proc/sys/net/ipv4/ip_forward'",
              router, server_pid);
    netns_run("nsenter -t %d -n sh -c 'ip addr add 10.0.1.2/24 dev w1 && ip link set w1 up &&"
              " ip route add default via 10.0.1.254'",
              server_pid);
    return router;
}

/* The client's machine sees nothing of it, the server's own interface becomes narrow. */
START_TEST(narrow__T62_path_mtu_falls_in_mid_transfer)
{
    enum { SEARCHED = 8 }; /* messages more, while it looks for what fits */
    static const size_t sizes[2 + SEARCHED] = {1000,    48 << 20, 8 << 20, 8 << 20, 8 << 20,
                                               8 << 20, 8 << 20,  8 << 20, 8 << 20, 8 << 20};
    const struct rdt_uring_config driver = {.size = 0};
    const int server_pid = netns_fork();
    const int router = route_to(server_pid);
    struct server s;
    struct client c;
    uint64_t fallen;
    uint64_t before;

    netns_visit(server_pid);
    s = (struct server){.peer = peer_open(driver, rdt_addr_v4(10, 0, 1, 2, 0), 9000, true)};
    netns_return();
    c = (struct client){.peer = peer_open(driver, rdt_addr_v4(10, 0, 0, 1, 0), 9000, false),
                        .sizes = sizes};
    server_start(&s);
    client_connect(&c, rdt_uring_local(s.peer.u));
    client_ask(&c, 0, sizes[0]);
    client_await(&c, 1);
    before = peer_stats(&c.peer).datagrams_sent;
    client_ask(&c, 1, sizes[1]);
    while (peer_stats(&c.peer).datagrams_sent < before + 5000)
        client_turn(&c, UINT64_MAX);
    ck_assert_uint_eq(datagram_of(&c), 1472);
    netns_run("nsenter -t %d -n ip link set w0 mtu 1300", router);
    netns_run("nsenter -t %d -n ip link set w1 mtu 1300", server_pid);
    fallen = peer_now(&c.peer);
    /* test_case_mtu.c bounds how long this takes, in virtual time. */
    while (datagram_of(&c) > 1272) {
        ck_assert_uint_lt(peer_now(&c.peer), fallen + patience_ns);
        client_turn(&c, fallen + patience_ns);
    }
    client_await(&c, 2);
    for (uint32_t i = 2; i < 2 + SEARCHED && datagram_of(&c) != 1272; i++) {
        client_ask(&c, i, sizes[i]);
        client_await(&c, i + 1);
    }
    ck_assert_uint_eq(datagram_of(&c), 1272);
    ck_assert_uint_eq(s.closed, 0);
    hang_up(&c, &s);
    peer_close(&c.peer);
    peer_close(&s.peer);
}
END_TEST

START_TEST(narrow__the_route_says_what_fits)
{
    struct rdt_addr peer = rdt_addr_v4(127, 0, 0, 1, 9);

    ck_assert_uint_eq(rdt_uring_route_datagram(&peer), 1472);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("narrow");
    TCase *tc = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

    if (!backend_is_possible() || !netns_is_possible("ip"))
        return 77;
    if (!enter_narrow_network()) {
        puts("skipped: needs the right to make a network namespace");
        return 77;
    }
    tcase_set_timeout(tc, 60);
    tcase_add_test(tc, narrow__what_is_too_large_is_refused_and_told);
    tcase_add_test(tc, narrow__endpoints_find_what_fits);
    tcase_add_test(tc, narrow__T62_path_mtu_falls_in_mid_transfer);
    tcase_add_test(tc, narrow__the_route_says_what_fits);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? 1 : 0;
}
