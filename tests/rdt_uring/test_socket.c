/* SPDX-License-Identifier: MIT */
/* The blocking interface over loopback. */
#include "backend.h"

#include <check.h>
#include <pthread.h>
#include <rdt/socket.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LARGEST = 700001, MESSAGES = 120, BRIEF_NS = 20000000 };

static const char *impair;
static char why[256];
static char address[RDT_ADDR_TEXT_MAX];
static struct rdt_config endpoint;
static struct rdt_uring_config driver;
static struct rdt_socket_config config;
static struct rdt_listener *listener;
static struct rdt_socket *client;
static struct rdt_socket *server;
static uint8_t pattern[LARGEST + MESSAGES];
static uint8_t received[LARGEST];

static void start(uint64_t buffer_bytes, uint64_t message_max)
{
    struct rdt_addr local;

    for (size_t i = 0; i < sizeof pattern; i++)
        pattern[i] = (uint8_t)(i % 251);
    endpoint = (struct rdt_config){.size = sizeof endpoint,
                                   .dead_ns = RDT_FOREVER,
                                   .connections_max = 4,
                                   .pool_bytes = 1 << 20};
    driver = (struct rdt_uring_config){
        .size = sizeof driver, .backend = wanted_backend(), .impair = impair};
    config = (struct rdt_socket_config){.size = sizeof config,
                                        .why = why,
                                        .why_cap = sizeof why,
                                        .buffer_bytes = buffer_bytes,
                                        .message_max = message_max,
                                        .endpoint = &endpoint,
                                        .driver = &driver};
    ck_assert_msg(rdt_listen(&listener, "127.0.0.1:0", &config) == 0, "%s", why);
    rdt_listener_address(listener, &local);
    rdt_addr_format(&local, address);
    ck_assert_int_eq(rdt_accept(listener, &server, 0), RDT_ETIMEDOUT);
    ck_assert_msg(rdt_dial(&client, address, &config, RDT_FOREVER) == 0, "%s", why);
    ck_assert_int_eq(rdt_accept(listener, &server, RDT_FOREVER), 0);
}

static void stop(void)
{
    rdt_socket_close(client, 0);
    rdt_socket_close(server, 0);
    rdt_listener_close(listener);
}

static void expect(struct rdt_socket *s, const void *bytes, size_t expected_len)
{
    size_t len;

    ck_assert_int_eq(rdt_socket_receive(s, received, sizeof received, &len, RDT_FOREVER), 0);
    ck_assert_uint_eq(len, expected_len);
    ck_assert(memcmp(received, bytes, len) == 0);
}

static void expect_end(struct rdt_socket *s, int error, enum rdt_closed expected_reason)
{
    enum rdt_closed reason;
    size_t len;

    ck_assert_int_eq(rdt_socket_receive(s, received, sizeof received, &len, RDT_FOREVER), error);
    ck_assert_int_eq(rdt_socket_send(s, "x", 1, RDT_FOREVER), error);
    ck_assert(rdt_socket_ended(s, &reason));
    ck_assert_int_eq(reason, expected_reason);
}

static size_t len_of(int message)
{
    static const size_t lengths[] = {0, 1, 1400, 65536, 65537, LARGEST, 9};

    return lengths[message % 7];
}

static void *send_all(void *result)
{
    int err = 0;

    for (int i = 0; i < MESSAGES && !err; i++)
        err = rdt_socket_send(client, pattern + i, len_of(i), RDT_FOREVER);
    *(int *)result = err ? err : rdt_socket_close(client, RDT_FOREVER);
    client = NULL;
    return NULL;
}

START_TEST(socket__messages_of_every_size_arrive_in_order)
{
    static const uint64_t buffers[] = {0, 1, 200000, 1};
    pthread_t sender;
    int result;

    impair = _i == 3 ? "reorder=10%,duplicate=5%" : NULL;
    start(buffers[_i], 0);
    ck_assert_int_eq(pthread_create(&sender, NULL, send_all, &result), 0);
    for (int i = 0; i < MESSAGES; i++)
        expect(server, pattern + i, len_of(i));
    expect_end(server, RDT_ECLOSED, RDT_CLOSED_PEER);
    pthread_join(sender, NULL);
    ck_assert_int_eq(result, 0);
    stop();
}
END_TEST

START_TEST(socket__a_receiver_that_does_not_read_stops_the_sender)
{
    const size_t len = _i ? LARGEST : 60000;
    int count = 0;

    start(100000, 0);
    while (count < MESSAGES && rdt_socket_send(client, pattern + count, len, BRIEF_NS) == 0)
        count++;
    ck_assert_int_lt(count, 30);
    for (int i = 0; i < count; i++)
        expect(server, pattern + i, len);
    ck_assert_int_eq(rdt_socket_flush(client, RDT_FOREVER), 0);
    stop();
}
END_TEST

START_TEST(socket__an_unread_burst_does_not_keep_its_credit)
{
    start(0, 0); /* the burst is seven times as large as the pool */
    for (int i = 0; i < MESSAGES; i++)
        ck_assert_int_eq(rdt_socket_send(client, pattern + i, 60000, 0), 0);
    ck_assert_int_eq(rdt_socket_shutdown(client, RDT_FOREVER), 0);
    ck_assert(rdt_socket_ended(client, NULL));
    for (int i = 0; i < MESSAGES; i++)
        expect(server, pattern + i, 60000);
    expect_end(server, RDT_ECLOSED, RDT_CLOSED_PEER);
    ck_assert(rdt_socket_peer_finished(server));
    stop();
}
END_TEST

START_TEST(socket__a_message_outlives_a_short_buffer_and_the_connection)
{
    size_t len;

    start(0, 0);
    ck_assert_int_eq(rdt_socket_receive(server, NULL, 0, &len, BRIEF_NS), RDT_ETIMEDOUT);
    ck_assert_int_eq(rdt_socket_send(client, "hello", 5, 0), 0);
    ck_assert_int_eq(rdt_socket_close(client, RDT_FOREVER), 0);
    client = NULL;
    ck_assert_int_eq(rdt_socket_receive(server, received, 4, &len, RDT_FOREVER), RDT_EMSGSIZE);
    ck_assert_uint_eq(len, 5);
    expect(server, "hello", 5);
    stop();
}
END_TEST

START_TEST(socket__a_message_above_the_limit_ends_the_connection)
{
    start(0, 1000);
    ck_assert_int_eq(rdt_socket_send(client, pattern, 1000, 0), 0);
    expect(server, pattern, 1000);
    ck_assert_int_eq(rdt_socket_send(client, pattern, _i ? LARGEST : 1001, 0), 0);
    expect_end(server, RDT_ELIMIT, RDT_CLOSED_LOCAL);
    if (_i) /* a short message may be acknowledged before its length is checked */
        ck_assert_int_eq(rdt_socket_flush(client, RDT_FOREVER), RDT_ABORTED);
    expect_end(client, RDT_ECLOSED, RDT_CLOSED_PEER);
    stop();
}
END_TEST

static void *abort_socket(void *s)
{
    rdt_socket_abort(s);
    return NULL;
}

START_TEST(socket__abort_ends_a_call_in_another_thread)
{
    pthread_t other;

    start(0, 0);
    ck_assert_int_eq(pthread_create(&other, NULL, abort_socket, server), 0);
    expect_end(server, RDT_ECLOSED, RDT_CLOSED_LOCAL);
    pthread_join(other, NULL);
    stop();
}
END_TEST

START_TEST(socket__a_closed_listener_keeps_only_accepted_connections)
{
    struct rdt_socket *other;

    start(0, 0);
    ck_assert_int_eq(rdt_dial(&other, address, &config, RDT_FOREVER), 0);
    rdt_listener_close(listener);
    listener = NULL;
    expect_end(other, RDT_ECLOSED, RDT_CLOSED_PEER);
    ck_assert_int_eq(rdt_socket_close(other, 0), 0);
    ck_assert_int_eq(rdt_dial(&other, address, &config, RDT_FOREVER), RDT_EREFUSED);
    ck_assert_int_eq(rdt_socket_send(server, "still", 5, 0), 0);
    expect(client, "still", 5);
    stop();
}
END_TEST

START_TEST(socket__bad_input_is_explained)
{
    struct {
        struct rdt_socket_config known;
        uint64_t future;
    } newer;
    struct rdt_listener *l;
    struct rdt_socket *s;

    start(0, 0);
    ck_assert_int_eq(rdt_listen(&l, address, &config), RDT_ESYS);
    ck_assert_ptr_nonnull(strstr(why, "in use"));
    ck_assert_int_eq(rdt_dial(&s, "localhost", &config, 0), RDT_EINVAL);
    ck_assert_ptr_nonnull(strstr(why, "HOST:PORT"));
    ck_assert_int_eq(rdt_dial(&s, "127.0.0.1:0", NULL, 0), RDT_EINVAL);
    newer.known = config;
    newer.known.size = sizeof newer;
    newer.future = 1;
    ck_assert_int_eq(rdt_listen(&l, "127.0.0.1:0", &newer.known), RDT_EINVAL);
    ck_assert_ptr_nonnull(strstr(why, "unknown to librdt " RDT_VERSION));
    newer.future = 0;
    ck_assert_int_eq(rdt_listen(&l, "127.0.0.1:0", &newer.known), 0);
    rdt_listener_close(l);
    endpoint.datagram_max = 1;
    ck_assert_int_eq(rdt_dial(&s, address, &config, 0), RDT_EINVAL);
    ck_assert_ptr_nonnull(strstr(why, "datagram_max"));
    stop();
}
END_TEST

START_TEST(socket__statistics_outlive_the_connection)
{
    struct rdt_stats stats = {.size = offsetof(struct rdt_stats, lost), .lost = 77};

    start(0, 0);
    ck_assert_int_eq(rdt_socket_send(client, pattern, 5000, RDT_FOREVER), 0);
    ck_assert_int_eq(rdt_socket_close(client, RDT_FOREVER), 0);
    client = NULL;
    expect(server, pattern, 5000);
    expect_end(server, RDT_ECLOSED, RDT_CLOSED_PEER);

    ck_assert_int_eq(rdt_socket_stats(server, &stats), RDT_ECONN);
    ck_assert_int_eq(rdt_socket_last_stats(server, &stats), 0);
    ck_assert_uint_eq(stats.payload_received, 5000);
    ck_assert_uint_eq(stats.lost, 77); /* it lies beyond the caller's size */
    stop();
}
END_TEST

static void *echo_all(void *unused)
{
    uint8_t *bytes = malloc(LARGEST);
    size_t len;

    while (rdt_socket_receive(server, bytes, LARGEST, &len, RDT_FOREVER) == 0)
        rdt_socket_send(server, bytes, len, RDT_FOREVER);
    free(bytes);
    return unused;
}

/* Enough for both threads to lease their sockets, unless the machine is very slow. */
static void exchange_quickly(void)
{
    static const size_t lengths[] = {0, 100, RDT_SMALL_MAX, 9, 1};

    for (size_t i = 0; i < sizeof lengths / sizeof lengths[0]; i++) {
        ck_assert_int_eq(rdt_socket_send(client, pattern + i, lengths[i], RDT_FOREVER), 0);
        expect(client, pattern + i, lengths[i]);
    }
}

START_TEST(socket__any_call_may_follow_a_quick_exchange)
{
    pthread_t echo;
    size_t len;

    start(0, 0);
    ck_assert_int_eq(pthread_create(&echo, NULL, echo_all, NULL), 0);
    for (int i = 0; i < 7; i++) {
        exchange_quickly();
        ck_assert_int_eq(rdt_socket_flush(server, RDT_FOREVER), 0); /* the client makes no call */
        exchange_quickly();
        ck_assert_int_eq(rdt_socket_receive(client, NULL, 0, &len, 1000u << i), RDT_ETIMEDOUT);
        exchange_quickly();
        ck_assert_int_eq(rdt_socket_send(client, "first", 5, RDT_FOREVER), 0);
        ck_assert_int_eq(rdt_socket_send(client, pattern, len_of(i), RDT_FOREVER), 0);
        ck_assert_int_eq(rdt_socket_flush(client, RDT_FOREVER), 0);
        expect(client, "first", 5);
        expect(client, pattern, len_of(i));
    }
    exchange_quickly();
    rdt_socket_abort(server);
    pthread_join(echo, NULL);
    stop();
}
END_TEST

static void *echo_until_bye(void *unused)
{
    uint8_t bytes[RDT_SMALL_MAX];
    size_t len;

    while (rdt_socket_receive(server, bytes, sizeof bytes, &len, RDT_FOREVER) == 0 && len != 3)
        rdt_socket_send(server, bytes, len, RDT_FOREVER);
    rdt_socket_abort(server);
    return unused;
}

START_TEST(socket__an_abort_after_a_quick_exchange_acknowledges_the_last_message)
{
    pthread_t echo;

    start(0, 0);
    ck_assert_int_eq(pthread_create(&echo, NULL, echo_until_bye, NULL), 0);
    exchange_quickly();
    ck_assert_int_eq(rdt_socket_send(client, "bye", 3, RDT_FOREVER), 0);
    ck_assert_int_eq(rdt_socket_flush(client, RDT_FOREVER), 0);
    pthread_join(echo, NULL);
    stop();
}
END_TEST

enum { ASKERS = 3, QUESTIONS = 100 };

/* It gets the answer to any thread's question, and counts that. */
static void *ask(void *counts)
{
    for (int i = 0; i < QUESTIONS; i++) {
        uint8_t number = (uint8_t)i;
        size_t len;

        if (rdt_socket_send(client, &number, 1, RDT_FOREVER) == 0 &&
            rdt_socket_receive(client, &number, 1, &len, RDT_FOREVER) == 0)
            ((int *)counts)[number]++;
    }
    return NULL;
}

START_TEST(socket__threads_may_join_a_quick_exchange)
{
    int counts[ASKERS][UINT8_MAX + 1] = {0};
    pthread_t echo, askers[ASKERS];

    start(0, 0);
    ck_assert_int_eq(pthread_create(&echo, NULL, echo_all, NULL), 0);
    exchange_quickly();
    for (int i = 0; i < ASKERS; i++)
        ck_assert_int_eq(pthread_create(&askers[i], NULL, ask, counts[i]), 0);
    for (int i = 0; i < ASKERS; i++)
        pthread_join(askers[i], NULL);
    for (int i = 0; i < QUESTIONS; i++)
        ck_assert_int_eq(counts[0][i] + counts[1][i] + counts[2][i], ASKERS);
    rdt_socket_abort(server);
    pthread_join(echo, NULL);
    stop();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("socket");
    TCase *tcase = tcase_create("socket");
    SRunner *runner = srunner_create(suite);
    const bool can_run = backend_is_possible();
    int failed;

    tcase_add_loop_test(tcase, socket__messages_of_every_size_arrive_in_order, 0, 4);
    tcase_add_loop_test(tcase, socket__a_receiver_that_does_not_read_stops_the_sender, 0, 2);
    tcase_add_test(tcase, socket__a_message_outlives_a_short_buffer_and_the_connection);
    tcase_add_loop_test(tcase, socket__a_message_above_the_limit_ends_the_connection, 0, 2);
    tcase_add_test(tcase, socket__abort_ends_a_call_in_another_thread);
    tcase_add_test(tcase, socket__a_closed_listener_keeps_only_accepted_connections);
    tcase_add_test(tcase, socket__bad_input_is_explained);
    tcase_add_test(tcase, socket__statistics_outlive_the_connection);
    tcase_add_test(tcase, socket__an_unread_burst_does_not_keep_its_credit);
    tcase_add_test(tcase, socket__any_call_may_follow_a_quick_exchange);
    tcase_add_test(tcase, socket__an_abort_after_a_quick_exchange_acknowledges_the_last_message);
    tcase_add_test(tcase, socket__threads_may_join_a_quick_exchange);
    suite_add_tcase(suite, tcase);
    if (can_run)
        srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return can_run ? failed > 0 : 77;
}
