/* SPDX-License-Identifier: MIT */
/*
 * ICMP errors on real sockets over loopback, and the switch for offloads.
 */
#include "tests/rdt_uring/backend.h"
#include "tests/rdt_uring/peers.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum { TRAINS = 50, TRAIN_BYTES = 300, SEGMENT_BYTES = 100 };

static const struct rdt_uring_config monitoring = {.icmp_errors = true};

/* The client is bound to any address: over IPv4, its socket of IPv6 gets mapped errors. */
START_TEST(exit__an_idle_connection_learns_of_a_closed_socket)
{
    static const size_t sizes[] = {100};
    const struct rdt_addr bind = _i == 0 ? loopback(true, 0) : (struct rdt_addr){.port = 0};
    struct server s = {.peer = peer_open(monitoring, loopback(true, 0), 0, true)};
    struct client c = {.peer = peer_open(monitoring, bind, 0, false), .sizes = sizes};

    client_connect(&c, rdt_uring_local(s.peer.u));
    while (!c.connected) {
        ck_assert_int_eq(rdt_uring_turn(s.peer.u, s.peer.ep, 0, false), 0);
        client_turn(&c, 0);
    }
    peer_close(&s.peer);
    while (!c.closed)
        client_turn(&c, UINT64_MAX);
    ck_assert_int_eq(c.reason, RDT_CLOSED_EXITED);
    ck_assert_int_eq(peer_stats(&c.peer).last_send_error, 0);
    peer_close(&c.peer);
}
END_TEST

static void send_train(struct rdt_uring *u, struct rdt_addr to)
{
    const struct rdt_train train = {.to = to, .len = TRAIN_BYTES, .segment_len = SEGMENT_BYTES};
    size_t cap;

    memset(rdt_uring_train_buffer(u, &cap), 7, train.len);
    rdt_uring_send_train(u, &train);
}

/* The kernel fails the next send with each ICMP error, wherever that send goes. */
START_TEST(exit__errors_of_one_peer_cost_another_nothing)
{
    struct peer sender = peer_open(monitoring, loopback(true, 0), 0, false);
    struct peer live = peer_open(monitoring, loopback(true, 0), 0, false);
    struct peer gone = peer_open(monitoring, loopback(true, 0), 0, false);
    const struct rdt_addr closed = rdt_uring_local(gone.u);
    struct rdt_arrival arrival;
    unsigned errors = 0;

    peer_close(&gone);
    for (int i = 0; i < TRAINS; i++) {
        send_train(sender.u, closed);
        send_train(sender.u, rdt_uring_local(live.u));
        ck_assert_int_eq(rdt_uring_wait(sender.u, 0), 0);
        for (; rdt_uring_next_unreachable(sender.u, &arrival); errors++) {
            ck_assert(rdt_addr_equal(&arrival.from, &closed));
            ck_assert_uint_eq(((const uint8_t *)arrival.bytes)[arrival.len - 1], 7);
        }
    }
    ck_assert_uint_gt(errors, 0);
    ck_assert_uint_eq(peer_stats(&sender).send_errors, 0);
    ck_assert_uint_eq(peer_stats(&sender).datagrams_sent, 2 * TRAINS * TRAIN_BYTES / SEGMENT_BYTES);
    peer_close(&sender);
    peer_close(&live);
}
END_TEST

START_TEST(exit__the_environment_turns_offloads_off)
{
    char why[100];
    const struct rdt_uring_config config = {
        .size = sizeof config, .bind = loopback(true, 0), .why = why, .why_cap = sizeof why};
    struct rdt_uring *u;
    struct peer p;

    setenv("RDT_NO_OFFLOAD", "1", 1);
    p = peer_open(config, config.bind, 0, false);
    ck_assert(!peer_stats(&p).gso && !peer_stats(&p).gro);
    peer_close(&p);
    setenv("RDT_NO_OFFLOAD", "yes", 1);
    ck_assert_int_eq(rdt_uring_open(&u, &config), RDT_EINVAL);
    ck_assert_str_eq(why, "RDT_NO_OFFLOAD is \"yes\"; it must be 0 or 1");
    unsetenv("RDT_NO_OFFLOAD");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("exit");
    TCase *tc = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

    if (!backend_is_possible())
        return 77;
    tcase_add_loop_test(tc, exit__an_idle_connection_learns_of_a_closed_socket, 0, 2);
    tcase_add_test(tc, exit__errors_of_one_peer_cost_another_nothing);
    tcase_add_test(tc, exit__the_environment_turns_offloads_off);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? 1 : 0;
}
