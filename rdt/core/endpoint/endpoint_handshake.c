/* SPDX-License-Identifier: MIT */
/*
 * Datagrams that belong to no connection, or to one that has no key yet: INIT, COOKIE, ACCEPT,
 * VERSION, RESET, and those that a connection is unknown for.
 */
#include "endpoint.h"

#include <string.h>

enum {
    HALF_OPEN_SHARE = 4, /* the part of all connections that may be half open before cookies */
};

/* ---------- INIT ---------- */

static struct reply reply_to(const struct rdt_arrival *arrival, enum reply_kind kind, uint32_t cid)
{
    return (struct reply){.kind = kind, .to = arrival->from, .local = arrival->local, .cid = cid};
}

static void answer_init(struct rdt_endpoint *ep, const struct rdt_arrival *arrival,
                        enum reply_kind kind, const struct handshake_init *init)
{
    struct reply reply = reply_to(arrival, kind, init->cid);

    memcpy(reply.nonce, init->nonce, FRAME_NONCE);
    replies_put(&ep->replies, &reply, ep->now_ns);
}

static bool wants_cookies(const struct rdt_endpoint *ep)
{
    switch (ep->env.config.cookies) {
    case RDT_COOKIES_ALWAYS:
        return true;
    case RDT_COOKIES_NEVER:
        return false;
    case RDT_COOKIES_AUTO:
        break;
    }
    return (uint64_t)ep->half_open * HALF_OPEN_SHARE >= ep->env.config.connections_max;
}

/* false: the sender was asked to prove its address first. */
static bool has_cookie(struct rdt_endpoint *ep, const struct rdt_arrival *arrival,
                       const struct handshake_init *init)
{
    struct cookie_subject subject = {.from = arrival->from, .cid = init->cid};
    struct reply reply = reply_to(arrival, REPLY_COOKIE, init->cid);

    memcpy(subject.nonce, init->nonce, FRAME_NONCE);
    if (cookie_is_good(&ep->cookie_secret, &subject, ep->now_ns, init->cookie, init->cookie_len))
        return true;
    memcpy(reply.nonce, init->nonce, FRAME_NONCE);
    cookie_make(&ep->cookie_secret, &subject, ep->now_ns, reply.cookie);
    replies_put(&ep->replies, &reply, ep->now_ns);
    return false;
}

/*
 * All slots are taken, perhaps by what a client that was killed had open.  It need not wait until
 * that is dead: with a cookie it ends it.  A slot is free once the program has taken the event, so
 * it is the client's next INIT that is accepted.
 */
static void make_room(struct rdt_endpoint *ep, const struct rdt_arrival *arrival,
                      const struct handshake_init *init)
{
    const uint64_t instance = init->identity.instance;

    if (!endpoint_has_former(ep, &arrival->from, instance))
        answer_init(ep, arrival, REPLY_REFUSAL, init);
    else if (has_cookie(ep, arrival, init))
        endpoint_end_former(ep, &arrival->from, instance);
}

static bool reject(struct rdt_endpoint *ep, const struct rdt_arrival *arrival,
                   const struct handshake_init *init, enum rdt_closed reason)
{
    struct reply reply = reply_to(arrival, REPLY_REFUSAL, init->cid);

    reply.reason = reason;
    memcpy(reply.nonce, init->nonce, FRAME_NONCE);
    replies_put(&ep->replies, &reply, ep->now_ns);
    rejections_put(&ep->rejections, &(struct rdt_rejection){arrival->from, reason}, init->cid);
    return false;
}

/* Our own INIT has a valid MAC.  Accepting it would return our messages to us as a peer's. */
static bool is_reflected(struct rdt_endpoint *ep, const struct handshake_init *init)
{
    const struct conn *c = endpoint_find_cid(ep, init->cid);

    return c && !c->incoming && memcmp(c->client_nonce, init->nonce, FRAME_NONCE) == 0;
}

/* Whether both sides have the same key, or neither has one.  Costs a few hashes and no state. */
static bool check_key(struct rdt_endpoint *ep, const struct rdt_arrival *arrival,
                      const struct handshake_init *init)
{
    const struct psk *psk = &ep->env.psk;
    uint8_t mac[HANDSHAKE_MAC];

    if (!psk_is_set(psk) && !init->is_encrypted)
        return true;
    if (is_reflected(ep, init)) {
        ep->stats.stray++;
        return false;
    }
    if (!has_cookie(ep, arrival, init)) {
        endpoint_on_uncookied(ep, &arrival->from, init->cid);
        return false;
    }
    if (!psk_is_set(psk))
        return reject(ep, arrival, init, RDT_CLOSED_KEY_UNEXPECTED);
    if (!init->is_encrypted)
        return reject(ep, arrival, init, RDT_CLOSED_KEY_REQUIRED);
    psk_init_mac(psk, init, mac);
    if (!keyed_equal(mac, init->mac, sizeof mac))
        return reject(ep, arrival, init, RDT_CLOSED_KEY_MISMATCH);
    return true;
}

static void accept_init(struct rdt_endpoint *ep, const struct rdt_arrival *arrival,
                        const struct handshake_init *init)
{
    struct conn *c = endpoint_find_handshake(ep, init, &arrival->from);
    struct conn_seed seed;

    if (c) {
        conn_on_init_again(c, arrival->len);
        endpoint_settle(ep, c);
        return;
    }
    if (!ep->env.config.listen) {
        answer_init(ep, arrival, REPLY_REFUSAL, init);
        return;
    }
    if (!check_key(ep, arrival, init))
        return;
    if (!endpoint_has_slot(ep)) {
        make_room(ep, arrival, init);
        return;
    }
    if (wants_cookies(ep) && !has_cookie(ep, arrival, init))
        return;
    c = endpoint_take_slot(ep);
    if (!c) {
        make_room(ep, arrival, init);
        return;
    }
    seed = endpoint_draw_seed(ep, c->slot, &arrival->from, &arrival->local);
    ep->stats.key_exchanges += init->is_encrypted;
    conn_accept(c, &seed, init, arrival->len, ep->now_ns);
    endpoint_link(ep, c);
    endpoint_settle(ep, c);
}

static void on_init(struct rdt_endpoint *ep, const struct frame *frame,
                    const struct rdt_arrival *arrival, struct reader body)
{
    enum handshake_verdict verdict = HANDSHAKE_MALFORMED;
    struct handshake_init init;

    if (frame->cid == 0 && arrival->len >= HANDSHAKE_PAD_SMALL)
        verdict = handshake_decode_init(&body, &init);
    if (verdict == HANDSHAKE_MALFORMED) {
        ep->stats.malformed++;
        return;
    }
    ep->stats.datagrams_received++;
    ep->stats.bytes_received += arrival->len;
    if (verdict == HANDSHAKE_READ)
        accept_init(ep, arrival, &init);
    else
        answer_init(ep, arrival, REPLY_VERSION, &init);
}

/* ---------- what answers an INIT ---------- */

static bool on_accept(struct rdt_endpoint *ep, struct conn *c, const struct rdt_arrival *arrival,
                      struct reader body)
{
    struct handshake_accept accept;

    if (c->session && body.left == SESSION_ACCEPT_BODY) {
        if (!conn_decrypt_accept(c, body.at, &accept))
            return true;
    } else if (!handshake_decode_accept(&body, &accept) ||
               (c->session && accept.status == HANDSHAKE_ACCEPTED)) {
        return false; /* there is no downgrade to plain mode */
    }
    if (conn_is_accepted_by(c, &accept)) {
        c->peer_cid = accept.cid;
        c->peer_identity = accept.identity;
        endpoint_link(ep, c);
        endpoint_on_proved(ep, c); /* the end of the old is told before the new is */
    }
    conn_on_accept(c, &accept, &arrival->local, ep->now_ns);
    return true;
}

static bool on_cookie(struct conn *c, struct reader body)
{
    struct handshake_cookie cookie;

    if (!handshake_decode_cookie(&body, &cookie))
        return false;
    conn_on_cookie(c, &cookie);
    return true;
}

static bool on_versions(struct rdt_endpoint *ep, struct conn *c, struct reader body)
{
    struct handshake_versions versions;

    if (!handshake_decode_versions(&body, &versions))
        return false;
    conn_on_versions(c, &versions, ep->now_ns);
    return true;
}

static void on_answer(struct rdt_endpoint *ep, struct conn *c, const struct frame *frame,
                      const struct rdt_arrival *arrival, struct reader body)
{
    bool sound;

    if (frame->type == FRAME_ACCEPT)
        sound = on_accept(ep, c, arrival, body);
    else if (frame->type == FRAME_COOKIE)
        sound = on_cookie(c, body);
    else
        sound = on_versions(ep, c, body);
    if (!sound) {
        ep->stats.malformed++;
        return;
    }
    ep->stats.datagrams_received++;
    ep->stats.bytes_received += arrival->len;
    endpoint_settle(ep, c);
}

/* ---------- RESET ---------- */

static bool is_reset_of(const struct conn *c, const uint8_t *token)
{
    if (c->session)
        return session_is_reset(c->session, &c->env->psk, c->peer_identity.token, token);
    return keyed_equal(token, c->peer_identity.token, HANDSHAKE_TOKEN);
}

static void on_reset(struct rdt_endpoint *ep, const struct frame *frame,
                     const struct rdt_arrival *arrival)
{
    const uint8_t *token = (const uint8_t *)arrival->bytes + FRAME_PREFIX;
    struct conn *c;

    if (arrival->len != RESET_BYTES) {
        ep->stats.malformed++;
        return;
    }
    c = endpoint_find_sender(ep, frame->cid, &arrival->from);
    if (!c || !is_reset_of(c, token)) {
        ep->stats.stray++;
        if (c && conn_on_unverified_reset(c, ep->now_ns))
            endpoint_settle(ep, c);
        return;
    }
    ep->stats.datagrams_received++;
    ep->stats.bytes_received += arrival->len;
    ep->stats.resets_received++;
    conn_on_reset(c, ep->now_ns);
    endpoint_settle(ep, c);
}

void endpoint_on_unknown(struct rdt_endpoint *ep, const struct frame *frame,
                         const struct rdt_arrival *arrival)
{
    struct reply reply = reply_to(arrival, REPLY_RESET, frame->cid);

    ep->stats.stray++;
    if (arrival->len < RESET_TRIGGER_MIN || frame->cid == 0 ||
        frame_is_public((enum frame_type)frame->type))
        return;
    reset_token(&ep->env.reset_key, frame->cid, &arrival->from, reply.token);
    if (psk_is_set(&ep->env.psk))
        psk_reset_mac(&ep->env.psk, reply.token, (const uint8_t *)arrival->bytes + FRAME_HASH_AT,
                      reply.token);
    replies_put(&ep->replies, &reply, ep->now_ns);
}

/* ---------- all of them ---------- */

void endpoint_on_public(struct rdt_endpoint *ep, const struct frame *frame,
                        const struct rdt_arrival *arrival)
{
    const bool is_answer = frame->type != FRAME_INIT && frame->type != FRAME_RESET;
    struct conn *c = is_answer ? endpoint_find_cid(ep, frame->cid) : NULL;
    struct reader body =
        reader_make((const uint8_t *)arrival->bytes + FRAME_PREFIX, arrival->len - FRAME_PREFIX);

    if (is_answer && !c)
        ep->stats.stray++;
    else if (!frame_open(&ep->env.public_key, arrival->bytes, arrival->len))
        ep->stats.corrupt++;
    else if (is_answer)
        on_answer(ep, c, frame, arrival, body);
    else if (frame->type == FRAME_INIT)
        on_init(ep, frame, arrival, body);
    else
        on_reset(ep, frame, arrival);
}
