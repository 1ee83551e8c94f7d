/* SPDX-License-Identifier: MIT */
/*
 * The handshake: bodies of INIT, COOKIE, ACCEPT and VERSION, then both sides of it hearing
 * datagrams of anybody's making under the public key.  Bodies that can be read can be written and
 * mean the same; who has not proven its address gets at most three bytes for each of its own.
 */
#include "fuzz.h"

#include <rdt/core/endpoint/endpoint.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum {
    STRANGERS = 4,
    DATAGRAM_MAX = 1452,
    OPS_MAX = 64,
    TRAINS_MAX = 1000, /* at one instant */
    SHARE = 3,
};

static const uint64_t second_ns = 1000000000;

struct room {
    struct rdt_endpoint *listener;
    struct rdt_endpoint *client;
    struct frame_key key;
    uint64_t now;
    uint64_t heard[STRANGERS]; /* bytes from each, and to it */
    uint64_t told[STRANGERS];
};

/* ---------- bodies ---------- */

static void same_init(const uint8_t *bytes, size_t len)
{
    struct reader r = reader_make(bytes, len);
    struct handshake_init init = {0}, again = {0};
    uint8_t body[DATAGRAM_MAX];
    struct writer w = writer_make(body, sizeof body);
    enum handshake_verdict verdict;

    if (handshake_decode_init(&r, &init) != HANDSHAKE_READ)
        return;
    handshake_encode_init(&w, &init, HANDSHAKE_PAD_SMALL);
    assert(w.written == HANDSHAKE_PAD_SMALL - FRAME_PREFIX);
    r = reader_make(body, w.written);
    verdict = handshake_decode_init(&r, &again);
    assert(verdict == HANDSHAKE_READ);
    assert(memcmp(init.nonce, again.nonce, sizeof init.nonce) == 0);
    assert(init.cid == again.cid && init.limits.credit == again.limits.credit);
    assert(init.limits.datagram_max == again.limits.datagram_max);
    assert(init.identity.instance == again.identity.instance);
    assert(init.cookie_len == again.cookie_len);
    assert(memcmp(init.cookie, again.cookie, init.cookie_len) == 0);
}

static void same_accept(const uint8_t *bytes, size_t len)
{
    struct reader r = reader_make(bytes, len);
    struct handshake_accept accept = {.status = HANDSHAKE_ACCEPTED};
    uint8_t body[HANDSHAKE_ACCEPT_BYTES];
    struct writer w = writer_make(body, sizeof body);

    if (!handshake_decode_accept(&r, &accept) || accept.status != HANDSHAKE_ACCEPTED)
        return;
    handshake_encode_accept(&w, &accept);
    assert(w.written == len);
    assert(memcmp(body, bytes, len) == 0);
}

static void same_answers(const uint8_t *bytes, size_t len)
{
    struct reader r = reader_make(bytes, len);
    struct handshake_cookie cookie;
    struct handshake_versions versions;
    uint8_t body[FRAME_NONCE + HANDSHAKE_COOKIE_MAX];
    struct writer w = writer_make(body, sizeof body);

    if (handshake_decode_cookie(&r, &cookie)) {
        handshake_encode_cookie(&w, &cookie);
        assert(w.written == len && memcmp(body, bytes, len) == 0);
    }
    r = reader_make(bytes, len);
    w = writer_make(body, sizeof body);
    if (handshake_decode_versions(&r, &versions)) {
        handshake_encode_versions(&w, &versions);
        assert(w.written == len && memcmp(body, bytes, len) == 0);
    }
}

/* ---------- both sides ---------- */

static struct rdt_endpoint *open_side(bool listen)
{
    static struct fuzz_region regions[2];
    struct rdt_config config = {
        .size = sizeof config,
        .allocator = {.alloc = fuzz_region_take, .free = fuzz_region_give, .ctx = &regions[listen]},
        .listen = listen,
        .connections_max = 3,
        .datagram_max = DATAGRAM_MAX,
        .messages_max = 4,
        .incoming_max = 4,
        .posts_max = 4,
        .pool_message_max = 4096,
        .pool_bytes = 16384};
    struct rdt_endpoint *ep = NULL;
    int err;

    memset(config.entropy, listen, sizeof config.entropy);
    err = rdt_open(&ep, &config);
    assert(err == RDT_OK);
    return ep;
}

static struct rdt_addr stranger(unsigned idx)
{
    return rdt_addr_v4(10, 0, 0, (uint8_t)(idx + 1), 7);
}

/* Takes what the listener says, and counts it for whom it is meant. */
static void listen_to(struct room *room)
{
    static uint8_t buf[65536];
    struct rdt_train train;
    struct rdt_event event;
    int trains = 0;

    while (rdt_next_train(room->listener, room->now, buf, sizeof buf, &train)) {
        assert(++trains < TRAINS_MAX);
        assert(train.len > 0 && train.segment_len > 0);
        for (unsigned i = 0; i < STRANGERS; i++) {
            const struct rdt_addr addr = stranger(i);

            if (rdt_addr_equal(&train.to, &addr))
                room->told[i] += train.len;
        }
    }
    for (unsigned i = 0; i < STRANGERS; i++)
        assert(room->told[i] <= SHARE * room->heard[i]);
    /* Nobody knows a connection's key: none can be complete. */
    assert(!rdt_next_event(room->listener, &event));
}

static void put(struct room *room, struct rdt_endpoint *ep, unsigned from, const uint8_t *bytes,
                size_t len)
{
    struct rdt_arrival arrival = {.from = stranger(from)};
    uint8_t *copy = fuzz_copy(bytes, len);

    arrival.bytes = copy;
    arrival.len = len;
    if (ep == room->listener)
        room->heard[from] += len;
    rdt_input(ep, &arrival, room->now);
    free(copy);
}

static size_t nonce_at(uint8_t type)
{
    return type == FRAME_COOKIE || type == FRAME_VERSION ? FRAME_PREFIX : FRAME_PREFIX + 8;
}

/* A datagram whose hash is right and whose content is the input's. */
static void say(struct room *room, struct fuzz_input *input, bool to_client)
{
    uint8_t bytes[DATAGRAM_MAX] = {0};
    const unsigned from = fuzz_u8(input) % STRANGERS;
    const uint8_t shape = fuzz_u8(input);
    const struct fuzz_input body = fuzz_take(input, fuzz_u8(input));
    struct frame frame = {.type = to_client ? FRAME_ACCEPT : FRAME_INIT};
    size_t len = FRAME_PREFIX + body.left;

    if (shape & 1)
        frame.type = fuzz_u8(input);
    if (shape & 2)
        frame.flags = fuzz_u8(input);
    if (shape & 4)
        frame.cid = fuzz_u32(input);
    else if (to_client)
        frame.cid = room->client->conns[0].cid;
    if (shape & 8)
        frame.seq = fuzz_u64(input);
    frame_encode(&frame, bytes);
    if (body.left > 0)
        memcpy(bytes + FRAME_PREFIX, body.at, body.left);
    if (to_client && (shape & 16) == 0)
        memcpy(bytes + nonce_at(frame.type), room->client->conns[0].client_nonce, FRAME_NONCE);
    if (!to_client && (shape & 32) == 0)
        len = (shape & 64) ? HANDSHAKE_PAD : HANDSHAKE_PAD_SMALL;
    frame_seal(&room->key, bytes, len);
    put(room, to_client ? room->client : room->listener, from, bytes, len);
}

/* The client's own INIT, with a byte changed. */
static void damage_init(struct room *room, struct fuzz_input *input)
{
    static uint8_t buf[65536];
    const size_t at = fuzz_u16(input);
    const uint8_t bits = fuzz_u8(input);
    struct rdt_train train;

    for (int i = 0; i < 8 && rdt_next_train(room->client, room->now, buf, sizeof buf, &train);
         i++) {
        assert(train.len <= DATAGRAM_MAX || train.len % train.segment_len == 0);
        if (train.segment_len < FRAME_PREFIX)
            continue;
        buf[at % train.segment_len] ^= bits;
        if (buf[8] == FRAME_INIT)
            frame_seal(&room->key, buf, train.segment_len);
        put(room, room->listener, STRANGERS - 1, buf, train.segment_len);
    }
}

static void pass_time(struct room *room, uint64_t ns)
{
    room->now += ns;
    if (rdt_deadline(room->client) <= room->now)
        rdt_on_timeout(room->client, room->now);
    if (rdt_deadline(room->listener) <= room->now)
        rdt_on_timeout(room->listener, room->now);
}

static void play(struct room *room, struct fuzz_input *input)
{
    struct rdt_event event;

    for (int ops = 0; input->left > 0 && ops < OPS_MAX; ops++) {
        switch (fuzz_u8(input) % 4) {
        case 0:
            say(room, input, false);
            break;
        case 1:
            say(room, input, true);
            break;
        case 2:
            damage_init(room, input);
            break;
        case 3:
            pass_time(room, (uint64_t)fuzz_u16(input) * 1000000);
            break;
        }
        while (rdt_next_event(room->client, &event))
            assert(event.kind == RDT_EV_CONNECTED || event.kind == RDT_EV_CLOSED);
        listen_to(room);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input input = {.at = bytes, .left = len};
    struct rdt_stats stats = {.size = sizeof stats};
    const struct rdt_addr peer = stranger(STRANGERS);
    struct room room = {.now = second_ns};
    struct rdt_conn conn;
    int err;

    same_init(bytes, len);
    same_accept(bytes, len);
    same_answers(bytes, len);
    room.listener = open_side(true);
    room.client = open_side(false);
    frame_key_init_public(&room.key);
    err = rdt_connect(room.client, &peer, room.now, &conn);
    assert(err == RDT_OK);
    play(&room, &input);
    /* Whoever never completes a handshake is forgotten. */
    for (int i = 0; i < 60; i++) {
        pass_time(&room, second_ns);
        listen_to(&room);
    }
    rdt_endpoint_stats(room.listener, &stats);
    assert(stats.connections == 0);
    rdt_free(room.listener);
    rdt_free(room.client);
    return 0;
}
