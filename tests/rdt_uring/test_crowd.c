/* SPDX-License-Identifier: MIT */
/*
 * Many connections of one thread that gets no time: for longer than dead_ns it does not look at its
 * socket, again and again, while its peers talk all the time.
 */
#include "tests/rdt/usual.h"
#include "tests/rdt_uring/backend.h"

#include <check.h>
#include <rdt/uring.h>
#include <string.h>
#include <unistd.h>

enum {
    CROWD = 100,
    STALLS = 3,
    STALL_US = 1000000,
};

static const uint64_t second = 1000000000;
static const uint64_t dead_ns = UINT64_C(800) * 1000000;
static const uint64_t patience_ns = UINT64_C(30) * 1000000000;

struct side {
    struct rdt_uring *u;
    struct rdt_endpoint *ep;
    struct rdt_conn conns[CROWD];
    uint32_t connected;
    uint32_t closed;
    uint32_t messages;
};

static struct side open_side(bool listen)
{
    struct rdt_config config = {.size = sizeof config,
                                .listen = listen,
                                .connections_max = CROWD,
                                .dead_ns = patience_ns,
                                .handshake_ns = patience_ns,
                                .ping_ns = second / 10};
    const struct rdt_uring_config driver = {
        .size = sizeof driver, .bind = rdt_addr_v4(127, 0, 0, 1, 0), .backend = wanted_backend()};
    struct side s = {.u = NULL};

    usual_config(&config);
    ck_assert_int_eq(rdt_uring_entropy(config.entropy), 0);
    ck_assert_int_eq(rdt_uring_open(&s.u, &driver), 0);
    ck_assert_int_eq(rdt_open(&s.ep, &config), 0);
    return s;
}

static void close_side(struct side *s)
{
    rdt_free(s->ep);
    rdt_uring_free(s->u);
}

static void turn(struct side *s)
{
    struct rdt_event event;

    ck_assert_int_eq(rdt_uring_turn(s->u, s->ep, rdt_uring_now(s->u) + second / 100, true), 0);
    while (rdt_next_event(s->ep, &event)) {
        if (event.kind == RDT_EV_CONNECTED)
            s->conns[s->connected++] = event.conn;
        s->closed += event.kind == RDT_EV_CLOSED;
        s->messages += event.kind == RDT_EV_MESSAGE;
        if (event.kind == RDT_EV_MESSAGE)
            rdt_release(s->ep, event.bytes, rdt_uring_now(s->u));
    }
}

static uint64_t datagrams_sent(const struct side *crowd, int peer)
{
    struct rdt_stats stats = {.size = sizeof stats};

    ck_assert_int_eq(rdt_conn_stats(crowd->ep, crowd->conns[peer], &stats), 0);
    return stats.datagrams_sent;
}

/* The server gets a turn only after `stall_ns`, and after each peer has sent something.  On a busy
 * machine that may take longer than dead_ns, and a peer that was silent so long is rightly lost. */
static void take_turns(struct side *crowd, struct side *server, uint64_t stall_ns)
{
    const uint64_t start_ns = rdt_uring_now(server->u);
    uint64_t before[CROWD];

    for (int i = 0; i < CROWD; i++)
        before[i] = datagrams_sent(crowd, i);
    while (rdt_uring_now(server->u) < start_ns + stall_ns)
        turn(crowd);
    for (int i = 0; i < CROWD; i++)
        while (datagrams_sent(crowd, i) == before[i])
            turn(crowd);
    turn(crowd); /* submits what is still queued */
    turn(server);
    ck_assert_uint_eq(server->closed, 0);
}

/* dead_ns applies only afterwards, because a hundred handshakes may take longer. */
static void connect_crowd(struct side *crowd, struct side *server)
{
    const struct rdt_addr to = rdt_uring_local(server->u);
    struct rdt_conn conn;

    for (int i = 0; i < CROWD; i++)
        ck_assert_int_eq(rdt_connect(crowd->ep, &to, rdt_uring_now(crowd->u), &conn), 0);
    while (server->connected < CROWD || crowd->connected < CROWD) {
        turn(crowd);
        turn(server);
    }
    for (int i = 0; i < CROWD; i++)
        ck_assert_int_eq(
            rdt_set_dead(server->ep, server->conns[i], dead_ns, rdt_uring_now(server->u)), 0);
}

START_TEST(crowd__T26_a_hundred_connections_of_a_busy_thread_live)
{
    const struct rdt_message word = {.body = "word", .body_len = 4};
    struct side server = open_side(true);
    struct side crowd = open_side(false);

    connect_crowd(&crowd, &server);
    for (int i = 0; i < STALLS; i++)
        take_turns(&crowd, &server, STALL_US * UINT64_C(1000));
    for (int i = 0; i < CROWD; i++)
        rdt_send(crowd.ep, crowd.conns[i], &word, rdt_uring_now(crowd.u));
    while (server.messages < CROWD)
        take_turns(&crowd, &server, 0);
    ck_assert_uint_eq(crowd.closed, 0);
    close_side(&crowd);
    close_side(&server);
}
END_TEST

/* The other way round: who does not answer is dead, however often the thread looks. */
START_TEST(crowd__T26_the_silent_are_dead_all_the_same)
{
    struct side server = open_side(true);
    struct side crowd = open_side(false);

    connect_crowd(&crowd, &server);
    /* What was under way may still be there after the first. */
    for (int i = 0; i < STALLS && server.closed < CROWD; i++) {
        usleep(STALL_US);
        turn(&server);
    }
    ck_assert_uint_eq(server.closed, CROWD);
    close_side(&crowd);
    close_side(&server);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("crowd");
    TCase *tc = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

    if (!backend_is_possible())
        return 77;
    tcase_add_test(tc, crowd__T26_a_hundred_connections_of_a_busy_thread_live);
    tcase_add_test(tc, crowd__T26_the_silent_are_dead_all_the_same);
    tcase_set_timeout(tc, 50);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? 1 : 0;
}
