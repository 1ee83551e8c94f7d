/* SPDX-License-Identifier: MIT */
#include "tests/rdt_uring/peers.h"

#include "tests/rdt_uring/backend.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum {
    CHANNEL = 1,
    POOLED_MAX = 65536,
    PATTERN_PERIOD = 251 * 256,
    DATAGRAM = 1452, /* for who is not about sizes */
};

/* ---------- peers ---------- */

struct rdt_addr loopback(bool v4, uint16_t port)
{
    struct rdt_addr addr = {.port = port};

    if (v4)
        return rdt_addr_v4(127, 0, 0, 1, port);
    addr.ip[15] = 1;
    return addr;
}

struct peer peer_open(struct rdt_uring_config driver, struct rdt_addr bind, uint32_t datagram_max,
                      bool listen)
{
    struct rdt_config config = {
        .size = sizeof config,
        .listen = listen,
        .connections_max = 8, /* 64 take 580 MB, which a sanitizer marks byte by byte */
        .datagram_max = datagram_max ? datagram_max : DATAGRAM,
        .dead_ns = patience_ns,
        .monitor_peers = driver.icmp_errors,
    };
    struct peer p = {.u = NULL};

    driver.size = sizeof driver;
    driver.bind = bind;
    driver.backend = wanted_backend();
    ck_assert_int_eq(rdt_uring_entropy(config.entropy), 0);
    ck_assert_int_eq(rdt_uring_open(&p.u, &driver), 0);
    ck_assert_int_eq(rdt_open(&p.ep, &config), 0);
    return p;
}

void peer_close(struct peer *p)
{
    rdt_free(p->ep);
    rdt_uring_free(p->u);
}

uint64_t peer_now(const struct peer *p)
{
    return rdt_uring_now(p->u);
}

struct rdt_uring_stats peer_stats(const struct peer *p)
{
    struct rdt_uring_stats stats = {.size = sizeof stats};

    rdt_uring_stats(p->u, &stats);
    return stats;
}

static uint8_t pattern(uint64_t tag, size_t at)
{
    return (uint8_t)(tag * 31 + at * 7 + at / 251);
}

/* Bodies are handled in blocks, because ThreadSanitizer is very slow on single bytes. */
static uint8_t *new_body(uint64_t tag, size_t len)
{
    uint8_t *body = malloc(len + 1);

    ck_assert_ptr_nonnull(body);
    for (size_t i = 0; i < len && i < PATTERN_PERIOD; i++)
        body[i] = pattern(tag, i);
    for (size_t at = PATTERN_PERIOD; at < len; at += PATTERN_PERIOD)
        memcpy(body + at, body, len - at < PATTERN_PERIOD ? len - at : PATTERN_PERIOD);
    return body;
}

static bool is_inverse(const uint8_t *bytes, uint64_t tag, size_t len)
{
    for (size_t i = 0; i < len && i < PATTERN_PERIOD; i++)
        if (bytes[i] + pattern(tag, i) != UINT8_MAX)
            return false;
    return len <= PATTERN_PERIOD ||
           memcmp(bytes, bytes + PATTERN_PERIOD, len - PATTERN_PERIOD) == 0;
}

static uint8_t *new_inverse(const uint8_t *bytes, size_t len)
{
    const size_t count = len / sizeof(uint64_t) + 1;
    uint64_t *words = calloc(count, sizeof *words);

    if (len > 0)
        memcpy(words, bytes, len);
    for (size_t i = 0; i < count; i++)
        words[i] = ~words[i];
    return (uint8_t *)words;
}

/* ---------- the server ---------- */

static void answer(struct server *s, const struct rdt_event *event)
{
    struct rdt_message message = {
        .body_len = event->len, .channel = event->channel, .tag = event->tag};
    uint8_t *body = new_inverse(event->bytes, event->len);

    if (event->pooled)
        rdt_release(s->peer.ep, event->bytes, peer_now(&s->peer));
    else
        free(event->user);
    message.body = body;
    message.user = body;
    if (rdt_send(s->peer.ep, event->conn, &message, peer_now(&s->peer))) {
        s->fault = "rdt_send";
        free(body);
        return;
    }
    s->outstanding++;
}

static void take_offer(struct server *s, const struct rdt_event *event)
{
    uint8_t *buf = malloc(event->len);
    const struct rdt_landing landing = {
        .buf = buf, .cap = event->len, .tag = event->tag, .channel = event->channel, .user = buf};

    if (rdt_post(s->peer.ep, event->conn, &landing, peer_now(&s->peer))) {
        s->fault = "rdt_post";
        free(buf);
    }
}

static void on_server_event(struct server *s, const struct rdt_event *event)
{
    switch (event->kind) {
    case RDT_EV_MESSAGE:
        answer(s, event);
        break;
    case RDT_EV_OFFER:
        take_offer(s, event);
        break;
    case RDT_EV_RELEASED:
        free(event->user);
        s->outstanding--;
        break;
    case RDT_EV_CLOSED:
        s->closed++;
        s->reason = event->reason;
        break;
    case RDT_EV_CONNECTED:
    case RDT_EV_MOVED:
    case RDT_EV_WRITABLE:
    case RDT_EV_SEGMENT:
    case RDT_EV_CANCELLED:
        break;
    }
}

static void *serve(void *argument)
{
    struct server *s = argument;
    struct rdt_event event;

    while (!atomic_load(&s->stop) || s->outstanding > 0 || s->closed == 0) {
        if (rdt_uring_turn(s->peer.u, s->peer.ep, UINT64_MAX, true)) {
            s->fault = "rdt_uring_turn";
            break;
        }
        while (rdt_next_event(s->peer.ep, &event))
            on_server_event(s, &event);
    }
    return NULL;
}

void server_start(struct server *s)
{
    ck_assert_int_eq(pthread_create(&s->thread, NULL, serve, s), 0);
}

/* ---------- the client ---------- */

static void on_client_event(struct client *c, const struct rdt_event *event)
{
    switch (event->kind) {
    case RDT_EV_CONNECTED:
        c->connected = true;
        break;
    case RDT_EV_MESSAGE:
        ck_assert_uint_eq(event->len, c->sizes[event->tag]);
        ck_assert(is_inverse(event->bytes, event->tag, event->len));
        c->answers++;
        if (event->pooled)
            rdt_release(c->peer.ep, event->bytes, peer_now(&c->peer));
        else
            free(event->user);
        break;
    case RDT_EV_OFFER:
        ck_abort_msg("a posted message was offered");
    case RDT_EV_RELEASED:
        ck_assert_int_eq(event->status, RDT_OK);
        free(event->user);
        c->released++;
        break;
    case RDT_EV_CLOSED:
        c->closed = true;
        c->reason = event->reason;
        break;
    case RDT_EV_MOVED:
    case RDT_EV_WRITABLE:
    case RDT_EV_SEGMENT:
    case RDT_EV_CANCELLED:
        break;
    }
}

void client_connect(struct client *c, struct rdt_addr to)
{
    ck_assert_int_eq(rdt_connect(c->peer.ep, &to, peer_now(&c->peer), &c->conn), 0);
}

void client_turn(struct client *c, uint64_t until_ns)
{
    struct rdt_event event;

    ck_assert_int_eq(rdt_uring_turn(c->peer.u, c->peer.ep, until_ns, true), 0);
    while (rdt_next_event(c->peer.ep, &event))
        on_client_event(c, &event);
}

/* Answers too large for the pool need a buffer; the client knows them, so it posts ahead. */
void client_ask(struct client *c, uint64_t tag, size_t len)
{
    uint8_t *body = new_body(tag, len);
    const struct rdt_message message = {
        .body_len = len, .channel = CHANNEL, .tag = tag, .body = body, .user = body};

    if (len > POOLED_MAX) {
        uint8_t *buf = malloc(len);
        const struct rdt_landing landing = {
            .buf = buf, .cap = len, .tag = tag, .channel = CHANNEL, .user = buf};

        ck_assert_int_eq(rdt_post(c->peer.ep, c->conn, &landing, peer_now(&c->peer)), 0);
    }
    ck_assert_int_eq(rdt_send(c->peer.ep, c->conn, &message, peer_now(&c->peer)), 0);
}

void client_await(struct client *c, uint32_t answers)
{
    const uint64_t until = peer_now(&c->peer) + 4 * patience_ns; /* for whole transfers */

    while (c->answers < answers || c->released < answers) {
        client_turn(c, until);
        ck_assert_msg(peer_now(&c->peer) < until && !c->closed, "%u of %u answers", c->answers,
                      answers);
    }
}

void hang_up(struct client *c, struct server *s)
{
    ck_assert_int_eq(rdt_close(c->peer.ep, c->conn, patience_ns, peer_now(&c->peer)), 0);
    for (uint64_t until = peer_now(&c->peer) + patience_ns;
         !c->closed && peer_now(&c->peer) < until;)
        client_turn(c, until);
    ck_assert(c->closed);
    atomic_store(&s->stop, true);
    rdt_uring_wake(s->peer.u);
    ck_assert_int_eq(pthread_join(s->thread, NULL), 0);
    ck_assert_msg(!s->fault, "the server failed in %s", s->fault);
    ck_assert_uint_eq(s->closed, 1);
    ck_assert_int_eq(s->reason, RDT_CLOSED_PEER);
}
