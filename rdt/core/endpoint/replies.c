/* SPDX-License-Identifier: MIT */
/*
 * Answers without a connection; see replies.h.
 */
#include "replies.h"

#include "../util/bytes.h"

#include <assert.h>

enum {
    ALIKE_MAX = 64, /* of those that wait, the newest that are looked at */
};

static uint32_t capacity_for(uint32_t connections)
{
    return connections > REPLIES_LEAST ? connections : REPLIES_LEAST;
}

size_t replies_bytes(uint32_t connections)
{
    return capacity_for(connections) * sizeof(struct reply);
}

void replies_init(struct replies *replies, void *memory, uint32_t connections)
{
    const uint32_t capacity = capacity_for(connections);

    *replies = (struct replies){.ring = memory, .capacity = capacity, .allowance = capacity};
}

static struct reply *at(struct replies *replies, uint32_t place)
{
    return &replies->ring[(replies->first + place) % replies->capacity];
}

static bool take_allowance(struct replies *replies, uint64_t now_ns)
{
    const uint64_t since_ns = now_ns > replies->refill_ns ? now_ns - replies->refill_ns : 0;
    const uint64_t more = since_ns / REPLIES_INTERVAL_NS;

    if (more >= replies->capacity - replies->allowance) {
        replies->allowance = replies->capacity;
        replies->refill_ns = now_ns;
    } else {
        replies->allowance += (uint32_t)more;
        replies->refill_ns += more * REPLIES_INTERVAL_NS;
    }
    if (replies->allowance == 0)
        return false;
    replies->allowance--;
    return true;
}

/* A flight of packets for one dead connection needs one answer. */
static bool is_waiting(struct replies *replies, const struct reply *reply)
{
    const uint32_t from = replies->count > ALIKE_MAX ? replies->count - ALIKE_MAX : 0;

    for (uint32_t i = from; i < replies->count; i++) {
        const struct reply *other = at(replies, i);

        if (other->kind == reply->kind && other->cid == reply->cid &&
            rdt_addr_equal(&other->to, &reply->to))
            return true;
    }
    return false;
}

void replies_put(struct replies *replies, const struct reply *reply, uint64_t now_ns)
{
    const bool scarce = reply->kind == REPLY_VERSION || reply->kind == REPLY_RESET;

    if (replies->count == replies->capacity)
        return;
    if (scarce && (is_waiting(replies, reply) || !take_allowance(replies, now_ns)))
        return;
    *at(replies, replies->count++) = *reply;
}

static void write_refusal(const struct reply *reply, struct writer *body)
{
    const struct handshake_accept accept = handshake_refusal(reply->nonce, reply->reason);

    handshake_encode_accept(body, &accept);
}

static void write_cookie(const struct reply *reply, struct writer *body)
{
    struct handshake_cookie cookie = {.len = COOKIE_BYTES};

    memcpy(cookie.client_nonce, reply->nonce, FRAME_NONCE);
    memcpy(cookie.cookie, reply->cookie, COOKIE_BYTES);
    handshake_encode_cookie(body, &cookie);
}

static void write_versions(const struct reply *reply, struct writer *body)
{
    struct handshake_versions versions = {.count = 1, .versions = {HANDSHAKE_VERSION}};

    memcpy(versions.client_nonce, reply->nonce, FRAME_NONCE);
    handshake_encode_versions(body, &versions);
}

static enum frame_type write_body(const struct reply *reply, struct writer *body,
                                  struct rdt_stats *stats)
{
    switch (reply->kind) {
    case REPLY_REFUSAL:
        write_refusal(reply, body);
        return FRAME_ACCEPT;
    case REPLY_COOKIE:
        write_cookie(reply, body);
        stats->cookies_sent++;
        return FRAME_COOKIE;
    case REPLY_VERSION:
        write_versions(reply, body);
        stats->versions_sent++;
        return FRAME_VERSION;
    case REPLY_RESET:
        writer_bytes(body, reply->token, sizeof reply->token);
        stats->resets_sent++;
        return FRAME_RESET;
    }
    assert(false && "a kind of reply");
    return FRAME_RESET;
}

bool replies_next(struct replies *replies, const struct frame_key *key, uint8_t *buf,
                  struct rdt_train *out, struct rdt_stats *stats)
{
    struct writer body;
    const struct reply *reply;
    struct frame frame;
    size_t len;

    if (replies->count == 0)
        return false;
    reply = at(replies, 0);
    body = writer_make(buf + FRAME_PREFIX, HANDSHAKE_PAD_SMALL - FRAME_PREFIX);
    frame = (struct frame){.cid = reply->cid};
    frame.type = (uint8_t)write_body(reply, &body, stats);
    assert(!body.failed);
    len = FRAME_PREFIX + body.written;
    frame_encode(&frame, buf);
    frame_seal(key, buf, len);
    stats->datagrams_sent++;
    stats->bytes_sent += len;
    *out =
        (struct rdt_train){.to = reply->to, .local = reply->local, .len = len, .segment_len = len};
    replies->count--;
    /* an empty one begins anew: else all its pages were touched in time */
    replies->first = replies->count > 0 ? (replies->first + 1) % replies->capacity : 0;
    return true;
}
