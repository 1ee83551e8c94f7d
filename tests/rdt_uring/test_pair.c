/* SPDX-License-Identifier: MIT */
/*
 * Endpoints on their drivers over real loopback sockets, each side in a thread of its own (T48: run
 * it under the thread sanitizer).  The server answers every message with its bytes inverted.
 */
#include "tests/rdt_uring/backend.h"
#include "tests/rdt_uring/peers.h"

#include <arpa/inet.h>
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
#ifdef GRADWIRE_SANITIZED
    LARGE = 4 << 20, /* every byte costs twenty times as much */
#else
    LARGE = 64 << 20,
#endif
};

struct shape {
    bool v4;
    uint32_t datagram_max;
    struct rdt_uring_config client;
    struct rdt_uring_config server;
};

/* The kernel passes the marks on, both ways and in trains, and the peer counts them. */
static bool is_marked(const struct client *c)
{
    struct rdt_stats stats = {.size = sizeof stats};

    ck_assert_int_eq(rdt_conn_stats(c->peer.ep, c->conn, &stats), 0);
    return stats.ecn_capable == 1;
}

static void talk(const struct shape *shape, const size_t *sizes, uint32_t count)
{
    struct server s = {
        .peer = peer_open(shape->server, loopback(shape->v4, 0), shape->datagram_max, true)};
    struct client c = {
        .peer = peer_open(shape->client, loopback(shape->v4, 0), shape->datagram_max, false),
        .sizes = sizes,
    };
    uint32_t asked = 0;
    const uint64_t until = peer_now(&c.peer) + patience_ns;

    server_start(&s);
    client_connect(&c, rdt_uring_local(s.peer.u));
    while (c.answers < count || c.released < count) {
        for (; asked < count && asked - c.answers < 100; asked++)
            client_ask(&c, asked, sizes[asked]);
        client_turn(&c, until);
        ck_assert_msg(peer_now(&c.peer) < until && !c.closed, "%u of %u answers", c.answers, count);
    }
    ck_assert(c.connected);
    /* A machine too busy to answer has let probes time out: then marks are being tested anew. */
    while (shape->server.socket_bytes == 0 && !is_marked(&c)) {
        ck_assert(peer_now(&c.peer) < until);
        client_ask(&c, 0, sizes[0]);
        client_await(&c, ++count);
    }
    hang_up(&c, &s);
    peer_close(&c.peer);
    peer_close(&s.peer);
}

/* ---------- tests ---------- */

static const size_t every_size[] = {0,     1,       63,      64,      65,       1400,  1404,
                                    1405,  1428,    1429,    1452,    1453,     65000, 65535,
                                    65536, 65537,   100000,  1 << 20, 0,        5,     99999,
                                    3,     3 << 20, 1 << 16, 1 << 17, LARGE + 1};

static void every_size_both_ways(struct shape shape)
{
    talk(&shape, every_size, sizeof every_size / sizeof every_size[0]);
}

START_TEST(pair__T48_messages_of_every_size_both_ways_ipv4)
{
    every_size_both_ways((struct shape){.v4 = true});
}
END_TEST

START_TEST(pair__T48_messages_of_every_size_both_ways_ipv6)
{
    every_size_both_ways((struct shape){.v4 = false});
}
END_TEST

START_TEST(pair__large_datagrams)
{
    every_size_both_ways((struct shape){.v4 = true, .datagram_max = 65507});
}
END_TEST

START_TEST(pair__small_datagrams)
{
    static const size_t sizes[] = {0, 1, 548, 10000, 1 << 20, 70000, 4 << 20};

    talk(&(struct shape){.v4 = true, .datagram_max = 548}, sizes, 7);
}
END_TEST

START_TEST(pair__without_offloads)
{
    static const size_t sizes[] = {0, 1, 65536, 1 << 20, 70000, 8 << 20};

    talk(&(struct shape){.v4 = true,
                         .client = {.no_gso = true, .no_gro = true},
                         .server = {.no_gso = true, .no_gro = true}},
         sizes, 6);
}
END_TEST

START_TEST(pair__few_buffers_and_a_small_socket)
{
    static const size_t sizes[] = {1 << 20, 70000, 8 << 20};
    const struct rdt_uring_config tight = {
        .receive_buffers = 1, .send_buffers = 1, .socket_bytes = 65536};

    talk(&(struct shape){.v4 = true, .client = tight, .server = tight}, sizes, 3);
}
END_TEST

START_TEST(pair__spinning)
{
    static const size_t sizes[] = {1, 1 << 20, 70000, 3};

    talk(&(struct shape){.v4 = true, .client = {.spin = true}, .server = {.spin = true}}, sizes, 4);
}
END_TEST

/* As a thread with many endpoints does.  A turn that was needed and not given would stall it. */
START_TEST(pair__turns_only_when_one_is_due)
{
    static const size_t sizes[] = {1 << 20, 0, 70000, 8 << 20, 5};
    const uint32_t count = sizeof sizes / sizeof sizes[0];
    const struct rdt_uring_config tight = {.receive_buffers = 2, .send_buffers = 1};
    struct server s = {.peer = peer_open(tight, loopback(true, 0), 0, true)};
    struct client c = {.peer = peer_open(tight, loopback(true, 0), 0, false), .sizes = sizes};
    const uint64_t until = peer_now(&c.peer) + patience_ns;
    uint64_t spared = 0;
    uint32_t seen = UINT32_MAX; /* the program has called the endpoint since its last turn */

    server_start(&s);
    client_connect(&c, rdt_uring_local(s.peer.u));
    for (uint32_t tag = 0; tag < count; tag++)
        client_ask(&c, tag, sizes[tag]);
    while (c.answers < count || c.released < count) {
        const uint32_t before = c.answers + c.released;

        ck_assert_msg(peer_now(&c.peer) < until && !c.closed, "%u of %u answers", c.answers, count);
        if (before == seen && !rdt_uring_is_due(c.peer.u, peer_now(&c.peer))) {
            spared++;
            continue;
        }
        client_turn(&c, 0);
        seen = before;
    }
    ck_assert_uint_gt(spared, 0);
    hang_up(&c, &s);
    peer_close(&c.peer);
    peer_close(&s.peer);
}
END_TEST

START_TEST(pair__ten_thousand_small_messages)
{
    size_t *sizes = calloc(10000, sizeof *sizes);

    for (size_t i = 0; i < 10000; i++)
        sizes[i] = i % 200;
    talk(&(struct shape){.v4 = true}, sizes, 10000);
    free(sizes);
}
END_TEST

/* ICMP says "port unreachable" to every handshake packet until somebody listens. */
START_TEST(pair__T50_the_peer_comes_later)
{
    static const size_t sizes[] = {1000};
    struct peer placeholder =
        peer_open((struct rdt_uring_config){.size = 0}, loopback(true, 0), 0, true);
    struct rdt_addr to = rdt_uring_local(placeholder.u);
    struct client c = {
        .peer = peer_open((struct rdt_uring_config){.size = 0}, loopback(true, 0), 0, false),
        .sizes = sizes,
    };
    struct server s = {.outstanding = 0};
    uint64_t until;

    peer_close(&placeholder);
    client_connect(&c, to);
    for (until = peer_now(&c.peer) + second / 2; peer_now(&c.peer) < until;) {
        ck_assert_int_eq(rdt_uring_turn(c.peer.u, c.peer.ep, until, true), 0);
        ck_assert(!rdt_next_event(c.peer.ep, &(struct rdt_event){.len = 0}));
    }
    s.peer = peer_open((struct rdt_uring_config){.size = 0}, to, 0, true);
    server_start(&s);
    client_ask(&c, 0, sizes[0]);
    client_await(&c, 1);
    hang_up(&c, &s);
    peer_close(&c.peer);
    peer_close(&s.peer);
}
END_TEST

static int plain_socket(struct rdt_addr to)
{
    struct sockaddr_in name = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);

    name.sin_port = htons(to.port);
    ck_assert_int_eq(connect(fd, (struct sockaddr *)&name, sizeof name), 0);
    return fd;
}

static bool is_due_within(struct peer *p, uint64_t ns)
{
    const uint64_t until = peer_now(p) + ns;

    while (!rdt_uring_is_due(p->u, peer_now(p)))
        if (peer_now(p) > until)
            return false;
    return true;
}

/* It ends a receive of io_uring's: who takes turns only when one is due has to begin another. */
START_TEST(pair__an_empty_datagram_deafens_nobody)
{
    struct peer p = peer_open((struct rdt_uring_config){.size = 0}, loopback(true, 0), 0, true);
    int fd = plain_socket(rdt_uring_local(p.u));

    for (int i = 0; i < 3; i++) {
        while (is_due_within(&p, second / 100))
            ck_assert_int_eq(rdt_uring_turn(p.u, p.ep, 0, false), 0);
        ck_assert_int_eq(send(fd, "", i == 1 ? 0 : 1, 0), i == 1 ? 0 : 1);
        ck_assert(is_due_within(&p, patience_ns));
    }
    close(fd);
    peer_close(&p);
}
END_TEST

/* Turns of both, alternately, until the server has told so many events. */
static struct rdt_event last_event(struct peer *client, struct peer *server, unsigned count)
{
    const uint64_t until = peer_now(client) + patience_ns;
    struct rdt_event event = {.len = 0};

    while (count > 0) {
        ck_assert_uint_lt(peer_now(client), until);
        ck_assert_int_eq(rdt_uring_turn(client->u, client->ep, 0, false), 0);
        ck_assert_int_eq(rdt_uring_turn(server->u, server->ep, 0, false), 0);
        count -= rdt_next_event(server->ep, &event);
    }
    return event;
}

/* Who was away finds an empty datagram in the socket, and behind it the peer, who was not silent.
 */
START_TEST(pair__an_empty_datagram_hides_nobody)
{
    const struct rdt_config brief = {
        .size = sizeof brief, .listen = true, .connections_max = 1, .dead_ns = second / 5};
    const struct rdt_message message = {.body = "x", .body_len = 1};
    struct peer server =
        peer_open((struct rdt_uring_config){.size = 0}, loopback(true, 0), 0, true);
    struct peer client =
        peer_open((struct rdt_uring_config){.size = 0}, loopback(true, 0), 0, false);
    const struct rdt_addr to = rdt_uring_local(server.u);
    int fd = plain_socket(to);
    struct rdt_conn conn;

    rdt_free(server.ep);
    ck_assert_int_eq(rdt_open(&server.ep, &brief), 0);
    ck_assert_int_eq(rdt_connect(client.ep, &to, peer_now(&client), &conn), 0);
    ck_assert_int_eq(last_event(&client, &server, 1).kind, RDT_EV_CONNECTED);
    ck_assert_int_eq(send(fd, "", 0, 0), 0);
    ck_assert_int_eq(rdt_send(client.ep, conn, &message, peer_now(&client)), 0);
    ck_assert_int_eq(rdt_uring_turn(client.u, client.ep, 0, false), 0);
    usleep(300000);
    ck_assert_int_eq(last_event(&client, &server, 1).kind, RDT_EV_MESSAGE);
    close(fd);
    peer_close(&client);
    peer_close(&server);
}
END_TEST

/* Sends every length, random and zero, and counts nothing back. */
static void send_garbage(int fd)
{
    uint8_t bytes[1600];

    for (size_t len = 0; len < sizeof bytes; len += len < 64 ? 1 : 97) {
        for (size_t i = 0; i < len; i++)
            bytes[i] = (uint8_t)rand();
        ck_assert_int_eq(send(fd, bytes, len, 0), (ssize_t)len);
        memset(bytes, 0, len);
        ck_assert_int_eq(send(fd, bytes, len, 0), (ssize_t)len);
    }
}

START_TEST(pair__T56_garbage_is_counted_and_not_answered)
{
    static const size_t sizes[] = {10, 1 << 20};
    struct server s = {
        .peer = peer_open((struct rdt_uring_config){.size = 0}, loopback(true, 0), 0, true)};
    struct client c = {
        .peer = peer_open((struct rdt_uring_config){.size = 0}, loopback(true, 0), 0, false),
        .sizes = sizes,
    };
    struct rdt_addr to = rdt_uring_local(s.peer.u);
    int fd = plain_socket(to);
    struct rdt_stats stats = {.size = sizeof stats};
    uint8_t reply;

    srand(7);
    server_start(&s);
    client_connect(&c, to);
    for (uint32_t i = 0; i < 2; i++) {
        send_garbage(fd);
        client_ask(&c, i, sizes[i]);
        client_await(&c, i + 1);
    }
    ck_assert_int_eq(recv(fd, &reply, 1, MSG_DONTWAIT), -1);
    ck_assert_int_eq(errno, EAGAIN);
    hang_up(&c, &s);
    rdt_endpoint_stats(s.peer.ep, &stats);
    /* 65 + 16 lengths, twice, twice; the empty ones end in the driver. */
    ck_assert_uint_ge(stats.malformed + stats.corrupt + stats.stray, 4 * (64 + 15));
    close(fd);
    peer_close(&c.peer);
    peer_close(&s.peer);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("pair");
    TCase *tc = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

    if (!backend_is_possible())
        return 77;
    tcase_add_test(tc, pair__T48_messages_of_every_size_both_ways_ipv4);
    tcase_add_test(tc, pair__T48_messages_of_every_size_both_ways_ipv6);
    tcase_add_test(tc, pair__large_datagrams);
    tcase_add_test(tc, pair__small_datagrams);
    tcase_add_test(tc, pair__without_offloads);
    tcase_add_test(tc, pair__few_buffers_and_a_small_socket);
    tcase_add_test(tc, pair__spinning);
    tcase_add_test(tc, pair__turns_only_when_one_is_due);
    tcase_add_test(tc, pair__ten_thousand_small_messages);
    tcase_add_test(tc, pair__T50_the_peer_comes_later);
    tcase_add_test(tc, pair__an_empty_datagram_deafens_nobody);
    tcase_add_test(tc, pair__an_empty_datagram_hides_nobody);
    tcase_add_test(tc, pair__T56_garbage_is_counted_and_not_answered);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? 1 : 0;
}
