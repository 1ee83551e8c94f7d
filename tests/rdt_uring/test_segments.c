/* SPDX-License-Identifier: MIT */
/*
 * Segments over a real socket: a turn ends at each batch that brought some, or the thread's handler
 * takes them, so they are read before its buffer is used again.
 */
#include "tests/rdt_uring/backend.h"

#include <check.h>
#include <rdt/thread.h>
#include <stdlib.h>
#include <string.h>

enum {
    WORDS = 1 << 19, /* of 8 bytes */
};

struct peer {
    struct rdt_uring *u;
    struct rdt_endpoint *ep;
};

static struct peer open_peer(bool listen)
{
    struct rdt_config config = {.size = sizeof config, .listen = listen, .datagram_max = 1452};
    const struct rdt_uring_config driver = {
        .size = sizeof driver, .bind = rdt_addr_v4(127, 0, 0, 1, 0), .backend = wanted_backend()};
    struct peer p;

    ck_assert_int_eq(rdt_uring_entropy(config.entropy), 0);
    ck_assert_int_eq(rdt_open(&p.ep, &config), 0);
    ck_assert_int_eq(rdt_uring_open(&p.u, &driver), 0);
    return p;
}

static void close_peer(struct peer *p)
{
    rdt_uring_free(p->u);
    rdt_free(p->ep);
}

static uint64_t word_at(uint64_t i)
{
    return i * 0x9E3779B97F4A7C15u + 1;
}

struct tally {
    uint64_t bytes;
    uint64_t wrong; /* words that are not what was sent */
    uint64_t events;
    uint64_t late_count; /* steps that found segments */
    bool whole;
};

static void count(struct tally *t, const struct rdt_event *event)
{
    if (event->kind == RDT_EV_MESSAGE)
        t->whole = true;
    if (event->kind != RDT_EV_SEGMENT)
        return;
    t->events++;
    t->bytes += event->len;
    for (size_t at = 0; at + 8 <= event->len; at += 8) {
        uint64_t word;

        memcpy(&word, event->segment + at, 8);
        t->wrong += word != word_at((event->offset + at) / 8);
    }
}

static void take_events(void *tally, struct rdt_endpoint *ep, uint64_t now_ns)
{
    const struct rdt_landing landing = {.cap = WORDS * (size_t)8, .tag = 1, .segments = true};
    struct rdt_event event;

    while (rdt_next_event(ep, &event)) {
        if (event.kind == RDT_EV_CONNECTED)
            ck_assert_int_eq(rdt_post(ep, event.conn, &landing, now_ns), 0);
        count(tally, &event);
    }
}

static void serve(struct peer *p, struct tally *t)
{
    ck_assert_int_eq(rdt_uring_turn(p->u, p->ep, UINT64_MAX, false), 0);
    take_events(t, p->ep, rdt_uring_now(p->u));
}

static uint64_t step(void *context, struct rdt_endpoint *ep, uint64_t now_ns)
{
    struct tally *tally = context;

    tally->late_count += rdt_has_segments(ep);
    take_events(tally, ep, now_ns);
    return RDT_FOREVER;
}

START_TEST(segments__are_read_where_they_arrived)
{
    struct peer client = open_peer(false);
    struct peer server = open_peer(true);
    const struct rdt_addr to = rdt_uring_local(server.u);
    const uint64_t end_ns = rdt_uring_now(client.u) + UINT64_C(30000000000);
    uint64_t *words = malloc(WORDS * sizeof *words);
    const struct rdt_message message = {.body = words, .body_len = WORDS * sizeof *words, .tag = 1};
    struct tally tally = {0};
    struct rdt_conn conn;
    struct rdt_event event;

    ck_assert_ptr_nonnull(words);
    for (uint64_t i = 0; i < WORDS; i++)
        words[i] = word_at(i);
    ck_assert_int_eq(rdt_connect(client.ep, &to, rdt_uring_now(client.u), &conn), 0);
    ck_assert_int_eq(rdt_send(client.ep, conn, &message, rdt_uring_now(client.u)), 0);
    while (!tally.whole) {
        ck_assert_int_eq(rdt_uring_turn(client.u, client.ep, UINT64_MAX, false), 0);
        while (rdt_next_event(client.ep, &event))
            ck_assert_int_ne(event.kind, RDT_EV_CLOSED);
        serve(&server, &tally);
        ck_assert(rdt_uring_now(client.u) < end_ns);
    }
    ck_assert_uint_eq(tally.bytes, WORDS * sizeof *words);
    ck_assert_uint_eq(tally.wrong, 0);
    ck_assert_uint_gt(tally.events, 1000); /* a datagram each */
    close_peer(&client);
    close_peer(&server);
    free(words);
}
END_TEST

START_TEST(segments__do_not_wait_for_the_step_of_a_thread)
{
    static uint64_t words[WORDS];
    const struct rdt_message message = {.body = words, .body_len = sizeof words, .tag = 1};
    const struct rdt_config endpoint = {.size = sizeof endpoint, .listen = true};
    const struct rdt_uring_config driver = {
        .size = sizeof driver, .bind = rdt_addr_v4(127, 0, 0, 1, 0), .backend = wanted_backend()};
    struct tally tally = {0};
    const struct rdt_thread_config config = {.size = sizeof config,
                                             .endpoint = &endpoint,
                                             .driver = &driver,
                                             .step = step,
                                             .on_segments = take_events,
                                             .ctx = &tally};
    struct peer client = open_peer(false);
    struct rdt_thread *server;
    struct rdt_conn conn;

    for (uint64_t i = 0; i < WORDS; i++)
        words[i] = word_at(i);
    ck_assert_int_eq(rdt_thread_start(&server, &config), 0);
    const struct rdt_addr to = rdt_thread_local(server);

    ck_assert_int_eq(rdt_connect(client.ep, &to, rdt_uring_now(client.u), &conn), 0);
    ck_assert_int_eq(rdt_send(client.ep, conn, &message, rdt_uring_now(client.u)), 0);
    for (struct rdt_event event = {0}; event.kind != RDT_EV_RELEASED;) {
        if (!rdt_next_event(client.ep, &event))
            ck_assert_int_eq(rdt_uring_turn(client.u, client.ep, UINT64_MAX, true), 0);
    }
    rdt_thread_stop(server, 0);
    ck_assert_uint_eq(tally.bytes, sizeof words);
    ck_assert_uint_eq(tally.wrong, 0);
    ck_assert_uint_eq(tally.late_count, 0);
    close_peer(&client);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("uring_segments");
    TCase *tcase = tcase_create("uring_segments");
    SRunner *runner;
    int failed;

    if (!backend_is_possible())
        return 77;
    tcase_set_timeout(tcase, 60);
    tcase_add_test(tcase, segments__are_read_where_they_arrived);
    tcase_add_test(tcase, segments__do_not_wait_for_the_step_of_a_thread);
    suite_add_tcase(suite, tcase);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed > 0;
}
