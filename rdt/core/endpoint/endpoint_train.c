/* SPDX-License-Identifier: MIT */
/*
 * Connections to datagrams: whose turn it is to send, a train each; see endpoint.h.
 *
 * DESIGN: a datagram costs the kernel on both sides as much as a train does.  So connections with
 * the same peer that only have a PING or an acknowledgement to send share a train, as far as these
 * are alike long; a longer one is kept for the next train.  What gets lost with the train is asked
 * for, or said, again.
 */
#include "endpoint.h"

#include <assert.h>
#include <string.h>

#define NIL UINT32_MAX

static_assert(sizeof((struct rdt_endpoint *)0)->held == CONN_BRIEF_MAX, "any that is brief");

static struct conn *dequeue(struct rdt_endpoint *ep)
{
    struct conn *c;

    if (ep->queue_head == NIL)
        return NULL;
    c = &ep->conns[ep->queue_head];
    ep->queue_head = c->queue_next;
    if (ep->queue_head == NIL)
        ep->queue_tail = NIL;
    c->is_queued = false;
    return c;
}

static size_t take_turn(struct rdt_endpoint *ep, struct conn *c, uint8_t *buf, size_t cap,
                        struct rdt_train *out)
{
    struct limiter *limiter = &ep->env.limiter;
    const uint32_t told = ep->env.events.count;
    size_t len;

    conn_review_backlog(c);
    if (!conn_has_desk(c) && conn_wants_desk(c, ep->now_ns))
        endpoint_lend(ep, c);
    len = conn_next_train(c, ep->now_ns, buf, cap, out);
    if (len > 0 && limiter_applies(limiter, &c->booking))
        limiter_spend(limiter, limiter->has_admitted ? &c->booking : NULL, out, ep->now_ns);
    limiter->has_admitted = false;
    if (lender_is_wanted(&ep->env.lender))
        endpoint_pass_on(ep, c);
    endpoint_retime(ep, c);
    ep->has_late_events = ep->has_late_events || ep->env.events.count != told;
    if (len > 0)
        endpoint_enqueue(ep, c);
    return len;
}

/* The next connection, if it has something brief to say to the same peer. */
static struct conn *dequeue_alike(struct rdt_endpoint *ep, const struct rdt_train *train)
{
    const struct conn *c;

    if (ep->queue_head == NIL)
        return NULL;
    c = &ep->conns[ep->queue_head];
    if (!conn_is_brief(c) || !rdt_addr_equal(&c->peer, &train->to) ||
        !rdt_addr_equal(&c->local, &train->local))
        return NULL;
    return dequeue(ep);
}

/* Lets others add their datagrams to a train of one.  A shorter one ends a train. */
static void join(struct rdt_endpoint *ep, uint8_t *buf, size_t cap, struct rdt_train *out)
{
    const struct rdt_config *config = &ep->env.config;
    size_t most = cap < config->train_bytes_max ? cap : config->train_bytes_max;
    struct rdt_train more;
    struct conn *c;

    if (most > config->train_segments_max * out->segment_len)
        most = config->train_segments_max * out->segment_len;
    /* There is no room for a whole datagram, and none is needed: see conn_is_brief. */
    while (out->len + CONN_BRIEF_MAX <= most && (c = dequeue_alike(ep, out)) != NULL) {
        if (take_turn(ep, c, buf + out->len, config->datagram_max, &more) == 0)
            continue;
        assert(more.len <= CONN_BRIEF_MAX);
        if (more.len > out->segment_len || more.ecn != out->ecn) {
            memcpy(ep->held, buf + out->len, more.len);
            ep->held_train = more;
            return;
        }
        out->len += more.len;
        if (more.len < out->segment_len)
            return;
    }
}

/* What was kept of the last train begins the next. */
static bool take_held(struct rdt_endpoint *ep, uint8_t *buf, struct rdt_train *out)
{
    if (ep->held_train.len == 0)
        return false;
    memcpy(buf, ep->held, ep->held_train.len);
    *out = ep->held_train;
    ep->held_train.len = 0;
    return true;
}

static bool next_reply(struct rdt_endpoint *ep, uint8_t *buf, struct rdt_train *out)
{
    if (!replies_next(&ep->replies, &ep->env.public_key, buf, out, &ep->stats))
        return false;
    if (limiter_is_set(&ep->env.limiter))
        limiter_spend(&ep->env.limiter, NULL, out, ep->now_ns);
    return true;
}

/* Every other train is for connections: a flood of strangers who want answers must not silence
 * them. */
static bool find_train(struct rdt_endpoint *ep, uint8_t *buf, size_t cap, struct rdt_train *out)
{
    struct conn *c;

    ep->has_replied = !ep->has_replied && next_reply(ep, buf, out);
    if (ep->has_replied)
        return true;
    if (take_held(ep, buf, out)) {
        join(ep, buf, cap, out);
        return true;
    }
    while ((c = dequeue(ep)) != NULL) {
        const bool is_brief = conn_is_brief(c);

        if (take_turn(ep, c, buf, cap, out) == 0)
            continue;
        if (is_brief)
            join(ep, buf, cap, out);
        return true;
    }
    return next_reply(ep, buf, out);
}

static bool next_train(struct rdt_endpoint *ep, uint64_t now_ns, void *buf, size_t cap,
                       struct rdt_train *out)
{
    const struct frame_parts *lent = &ep->env.lent;

    assert(cap >= ep->env.config.datagram_max);
    ep->now_ns = now_ns;
    ep->env.lent.body = NULL;
    if (endpoint_is_paused(ep) || !find_train(ep, buf, cap, out))
        return false;
    out->body = lent->body;
    out->body_at = lent->at;
    out->body_len = lent->body ? lent->body_len : 0;
    return true;
}

bool rdt_next_train(struct rdt_endpoint *ep, uint64_t now_ns, void *buf, size_t cap,
                    struct rdt_train *out)
{
    ep->env.may_lend = false;
    return next_train(ep, now_ns, buf, cap, out);
}

bool rdt_next_train_lent(struct rdt_endpoint *ep, uint64_t now_ns, void *buf, size_t cap,
                         struct rdt_train *out)
{
    ep->env.may_lend = true;
    return next_train(ep, now_ns, buf, cap, out);
}

bool rdt_has_output(const struct rdt_endpoint *ep)
{
    return endpoint_has_queued(ep) && !endpoint_is_paused(ep);
}
