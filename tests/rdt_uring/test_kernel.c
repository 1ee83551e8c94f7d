/* SPDX-License-Identifier: MIT */
/*
 * Errors that a real kernel makes, in namespaces of our own: routes that forbid, a firewall,
 * interfaces and addresses that go and come back, a queue that fills the socket.  Needs root and
 * iproute2, ethtool and nftables; exit 77 without.
 */
#include "tests/rdt_uring/backend.h"
#include "tests/rdt_uring/netns.h"
#include "tests/rdt_uring/peers.h"

#include <check.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    BODY = 3 << 20,
    CALLS_MAX = 100, /* of the kernel in window_ns: no busy loop.  What is left of a first window
                        leaves two datagrams at a time, with two calls each, and probes follow */
};

static const uint64_t window_ns = 250000000;
static const size_t sizes[] = {1000, BODY, 1000};

struct bed {
    struct server s;
    struct client c;
};

static struct rdt_addr client_addr(void)
{
    return rdt_addr_v4(10, 0, 0, 1, 0);
}

static struct rdt_addr server_addr(void)
{
    return rdt_addr_v4(10, 0, 0, 2, 0);
}

/* Both sides in one namespace, where rules of routing come before the table of local addresses. */
static void one_namespace(void)
{
    netns_enter();
    netns_run("ip addr add 10.0.0.1/32 dev lo && ip addr add 10.0.0.2/32 dev lo");
    netns_run("ip rule add pref 10 lookup local && ip rule del pref 0");
}

/* The server in a child's namespace, behind a pair of interfaces: v0 is ours.  The child's pid. */
static int two_namespaces(void)
{
    int pid = netns_fork();

    netns_enter();
    netns_run("ip link add v0 type veth peer name v1 netns %d", pid);
    netns_run("ip addr add 10.0.0.1/24 dev v0 && ip link set v0 up");
    netns_run("nsenter -t %d -n ip addr add 10.0.0.2/24 dev v1", pid);
    netns_run("nsenter -t %d -n ip link set v1 up", pid);
    return pid;
}

static void open_bed(struct bed *b, struct rdt_uring_config driver, int server_pid)
{
    if (server_pid)
        netns_visit(server_pid);
    b->s = (struct server){.peer = peer_open(driver, server_addr(), 0, true)};
    if (server_pid)
        netns_return();
    b->c = (struct client){.peer = peer_open(driver, client_addr(), 0, false), .sizes = sizes};
    server_start(&b->s);
    client_connect(&b->c, rdt_uring_local(b->s.peer.u));
    client_ask(&b->c, 0, sizes[0]);
    client_await(&b->c, 1);
}

static void close_bed(struct bed *b)
{
    hang_up(&b->c, &b->s);
    peer_close(&b->c.peer);
    peer_close(&b->s.peer);
}

/* In the middle of a message `broken` happens, and half a second later `mended`. */
static void interrupt(struct bed *b, const char *broken, const char *mended, int expected)
{
    const uint64_t before = peer_stats(&b->c.peer).datagrams_sent;
    struct rdt_uring_stats start;
    struct rdt_uring_stats end;

    client_ask(&b->c, 1, sizes[1]);
    while (peer_stats(&b->c.peer).datagrams_sent < before + 200)
        client_turn(&b->c, UINT64_MAX);
    ck_assert_uint_eq(b->c.answers, 1);
    netns_run("%s", broken);
    start = peer_stats(&b->c.peer);
    for (uint64_t until = peer_now(&b->c.peer) + window_ns; peer_now(&b->c.peer) < until;)
        client_turn(&b->c, until);
    /* With long round trips, the first probe may come after the window. */
    while (expected && !b->c.closed && peer_stats(&b->c.peer).send_errors == start.send_errors)
        client_turn(&b->c, peer_now(&b->c.peer) + window_ns);
    end = peer_stats(&b->c.peer);
    netns_run("%s", mended);
    if (expected) {
        ck_assert_uint_gt(end.send_errors, start.send_errors);
        ck_assert_int_eq(end.last_send_error, expected);
    }
    ck_assert_uint_le(end.submits - start.submits, CALLS_MAX);
    ck_assert(end.gso == start.gso);
    client_await(&b->c, 2);
    ck_assert_uint_eq(b->s.closed, 0);
}

static void interrupted_by(const char *broken, const char *mended, int expected)
{
    struct bed b;

    one_namespace();
    open_bed(&b, (struct rdt_uring_config){.size = 0}, 0);
    interrupt(&b, broken, mended, expected);
    close_bed(&b);
}

START_TEST(kernel__T21_a_firewall_EPERM)
{
    interrupted_by("nft 'add table ip t; add chain ip t c { type filter hook output priority 0; }; "
                   "add rule ip t c ip daddr 10.0.0.2 drop'",
                   "nft delete table ip t", EPERM);
}
END_TEST

START_TEST(kernel__T21_a_forbidden_route_EACCES)
{
    interrupted_by("ip rule add pref 5 to 10.0.0.2 prohibit", "ip rule del pref 5", EACCES);
}
END_TEST

START_TEST(kernel__T21_an_unreachable_route)
{
    interrupted_by("ip rule add pref 5 to 10.0.0.2 unreachable", "ip rule del pref 5", ENETUNREACH);
}
END_TEST

START_TEST(kernel__T21_a_black_hole_EINVAL_keeps_segmentation)
{
    interrupted_by("ip rule add pref 5 to 10.0.0.2 blackhole", "ip rule del pref 5", EINVAL);
}
END_TEST

START_TEST(kernel__an_address_that_goes_and_comes_back)
{
    interrupted_by("ip addr del 10.0.0.1/32 dev lo", "ip addr add 10.0.0.1/32 dev lo", ENETUNREACH);
}
END_TEST

START_TEST(kernel__an_interface_that_goes_down_and_up)
{
    struct bed b;

    open_bed(&b, (struct rdt_uring_config){.size = 0}, two_namespaces());
    interrupt(&b, "ip link set v0 down", "ip link set v0 up", ENETUNREACH);
    close_bed(&b);
}
END_TEST

/* The kernel does not tell: what it cannot deliver waits for an answer of ARP. */
START_TEST(kernel__the_other_end_of_the_cable_goes_down_and_up)
{
    struct bed b;
    char down[96];
    char up[96];
    const int pid = two_namespaces();

    snprintf(down, sizeof down, "nsenter -t %d -n ip link set v1 down", pid);
    snprintf(up, sizeof up, "nsenter -t %d -n ip link set v1 up", pid);
    open_bed(&b, (struct rdt_uring_config){.size = 0}, pid);
    interrupt(&b, down, up, 0);
    close_bed(&b);
}
END_TEST

/* Nothing arrives and no timer runs, so only room in the socket keeps this from hanging. */
START_TEST(kernel__room_in_a_full_socket_wakes_another_event_loop)
{
    enum { TRAINS = 4, TRAIN_BYTES = 30000 };
    const struct rdt_uring_config config = {.size = sizeof config,
                                            .bind = rdt_addr_v4(127, 0, 0, 1, 0),
                                            .socket_bytes = 10000,
                                            .backend = wanted_backend()};
    const struct rdt_config endpoint = {.size = sizeof endpoint, .connections_max = 1};
    struct peer sender = {0};
    struct rdt_uring *sink;
    size_t cap;

    netns_enter();
    netns_run("tc qdisc add dev lo root tbf rate 1mbit burst 32k limit 1m");
    ck_assert_int_eq(rdt_uring_open(&sink, &config), 0);
    ck_assert_int_eq(rdt_uring_open(&sender.u, &config), 0);
    ck_assert_int_eq(rdt_open(&sender.ep, &endpoint), 0);
    const struct rdt_train train = {
        .to = rdt_uring_local(sink), .len = TRAIN_BYTES, .segment_len = TRAIN_BYTES};
    struct pollfd ready = {.fd = rdt_uring_fd(sender.u), .events = POLLIN};

    for (int i = 0; i < TRAINS; i++) {
        ck_assert_ptr_nonnull(rdt_uring_train_buffer(sender.u, &cap));
        rdt_uring_send_train(sender.u, &train);
    }
    while (peer_stats(&sender).trains_sent < TRAINS) {
        if (rdt_uring_timeout_ms(sender.u, sender.ep) != 0)
            poll(&ready, 1, -1);
        ck_assert_int_eq(rdt_uring_turn(sender.u, sender.ep, 0, false), 0);
    }
    ck_assert_uint_gt(peer_stats(&sender).send_stalls, 0);
    rdt_uring_free(sink);
    rdt_uring_free(sender.u);
    rdt_free(sender.ep);
}
END_TEST

static void full_socket(bool no_gso)
{
    const struct rdt_uring_config tight = {.socket_bytes = 10000, .no_gso = no_gso};
    struct rdt_uring_stats stats;
    struct bed b;

    one_namespace();
    netns_run("tc qdisc add dev lo root tbf rate 100mbit burst 100k limit 10m");
    open_bed(&b, tight, 0);
    client_ask(&b.c, 1, sizes[1]);
    client_await(&b.c, 2);
    stats = peer_stats(&b.c.peer);
#ifndef GRADWIRE_SANITIZED_THREAD /* too slow to fill a socket */
    ck_assert_uint_gt(stats.send_stalls, 0);
#endif
    ck_assert_uint_eq(stats.send_errors, 0);
    ck_assert(!no_gso || stats.trains_in_pieces > 0);
    close_bed(&b);
}

START_TEST(kernel__T21_a_full_socket_EAGAIN_loses_nothing)
{
    full_socket(false);
}
END_TEST

START_TEST(kernel__T21_a_full_socket_between_pieces_loses_nothing)
{
    full_socket(true);
}
END_TEST

/* Kernels before 6.11 answer EIO to UDP_SEGMENT here; later ones compute the checksums. */
START_TEST(kernel__T35_an_interface_without_checksum_offload)
{
    struct rdt_uring_stats stats;
    struct bed b;
    const int pid = two_namespaces();

    netns_run("ethtool -K v0 tx off >/dev/null");
    open_bed(&b, (struct rdt_uring_config){.size = 0}, pid);
    client_ask(&b.c, 1, sizes[1]);
    client_await(&b.c, 2);
    stats = peer_stats(&b.c.peer);
    ck_assert_uint_eq(stats.send_errors, 0);
    ck_assert(stats.gso || stats.trains_in_pieces > 0);
    close_bed(&b);
}
END_TEST

/* Takes one train of 42500 equal bytes; the kernel may put its datagrams together again. */
static void await_train(struct peer *peer, uint8_t byte)
{
    const uint64_t until = peer_now(peer) + patience_ns;
    struct rdt_arrival got;
    size_t bytes = 0;

    while (bytes < 42500 && peer_now(peer) < until) {
        ck_assert_int_eq(rdt_uring_wait(peer->u, until), 0);
        while (rdt_uring_next_arrival(peer->u, &got)) {
            ck_assert_uint_eq(((uint8_t *)got.bytes)[got.len - 1], byte);
            bytes += got.len;
        }
    }
    ck_assert_uint_eq(bytes, 42500);
}

/*
 * One after the other: while the first waits for an answer of ARP, the kernel drops the oldest of
 * what queues up behind it.
 */
START_TEST(kernel__T37_a_train_arrives_whole_through_an_interface)
{
    const struct rdt_uring_config config = {.size = 0};
    struct rdt_uring_stats stats;
    struct bed b;
    size_t cap;
    const int pid = two_namespaces();

    netns_visit(pid);
    b.s.peer = peer_open(config, server_addr(), 0, true);
    netns_return();
    b.c.peer = peer_open(config, client_addr(), 0, false);
    for (int i = 0; i < 20; i++) {
        const struct rdt_train train = {
            .to = rdt_uring_local(b.s.peer.u), .len = 42500, .segment_len = 1452};

        memset(rdt_uring_train_buffer(b.c.peer.u, &cap), i, train.len);
        rdt_uring_send_train(b.c.peer.u, &train);
        ck_assert_int_eq(rdt_uring_wait(b.c.peer.u, 0), 0);
        await_train(&b.s.peer, (uint8_t)i);
    }
    stats = peer_stats(&b.s.peer);
    ck_assert_uint_eq(stats.truncated, 0);
    ck_assert_uint_eq(stats.datagrams_received, 20 * 30);
    peer_close(&b.c.peer);
    peer_close(&b.s.peer);
}
END_TEST

START_TEST(kernel__a_path_that_drops_batches_gets_single_datagrams)
{
    struct rdt_stats stats = {.size = sizeof stats};
    struct bed b;

    one_namespace();
    netns_run("nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; "
              "add rule ip t c meta length > 1500 drop'");
    open_bed(&b, (struct rdt_uring_config){.size = 0}, 0);
    client_ask(&b.c, 1, sizes[1]);
    client_await(&b.c, 2);
    ck_assert_int_eq(rdt_conn_stats(b.c.peer.ep, b.c.conn, &stats), 0);
    ck_assert_uint_eq(stats.drops_batches, 1);
    close_bed(&b);
}
END_TEST

START_TEST(kernel__a_connection_outlives_its_local_address)
{
    const struct rdt_uring_config driver = {.icmp_errors = true};
    const int pid = two_namespaces();
    struct bed b;

    netns_visit(pid);
    b.s = (struct server){.peer = peer_open(driver, server_addr(), 0, true)};
    netns_return();
    b.c = (struct client){.peer = peer_open(driver, (struct rdt_addr){.port = 0}, 0, false),
                          .sizes = sizes};
    server_start(&b.s);
    client_connect(&b.c, rdt_uring_local(b.s.peer.u));
    client_ask(&b.c, 0, sizes[0]);
    client_await(&b.c, 1);
    netns_run("ip addr del 10.0.0.1/24 dev v0 && ip addr add 10.0.0.7/24 dev v0");
    client_ask(&b.c, 1, sizes[1]);
    client_await(&b.c, 2);
    close_bed(&b);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("kernel");
    TCase *tc = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

    if (!backend_is_possible())
        return 77;
    if (!netns_is_possible("ip") || !netns_is_possible("ethtool") || !netns_is_possible("nft"))
        return 77;
    tcase_add_test(tc, kernel__T21_a_firewall_EPERM);
    tcase_add_test(tc, kernel__T21_a_forbidden_route_EACCES);
    tcase_add_test(tc, kernel__T21_an_unreachable_route);
    tcase_add_test(tc, kernel__T21_a_black_hole_EINVAL_keeps_segmentation);
    tcase_add_test(tc, kernel__an_address_that_goes_and_comes_back);
    tcase_add_test(tc, kernel__an_interface_that_goes_down_and_up);
    tcase_add_test(tc, kernel__the_other_end_of_the_cable_goes_down_and_up);
    tcase_add_test(tc, kernel__T21_a_full_socket_EAGAIN_loses_nothing);
    tcase_add_test(tc, kernel__T21_a_full_socket_between_pieces_loses_nothing);
    tcase_add_test(tc, kernel__room_in_a_full_socket_wakes_another_event_loop);
    tcase_add_test(tc, kernel__T35_an_interface_without_checksum_offload);
    tcase_add_test(tc, kernel__T37_a_train_arrives_whole_through_an_interface);
    tcase_add_test(tc, kernel__a_path_that_drops_batches_gets_single_datagrams);
    tcase_add_test(tc, kernel__a_connection_outlives_its_local_address);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? 1 : 0;
}
