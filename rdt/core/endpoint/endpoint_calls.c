/* SPDX-License-Identifier: MIT */
/*
 * What an application asks of an endpoint, and what it is told.
 */
#include "endpoint.h"

#include <string.h>

/* ---------- connections and messages ---------- */

int rdt_connect(struct rdt_endpoint *ep, const struct rdt_addr *peer, uint64_t now_ns,
                struct rdt_conn *out)
{
    const struct rdt_addr any = {0};
    struct conn_seed seed;
    struct conn *c;

    ep->now_ns = now_ns;
    if (peer->port == 0)
        return RDT_EINVAL;
    c = endpoint_take_slot(ep);
    if (!c)
        return endpoint_has_slot(ep) ? RDT_ENOMEM : RDT_ELIMIT;
    seed = endpoint_draw_seed(ep, c->slot, peer, &any);
    conn_connect(c, &seed, now_ns);
    *out = (struct rdt_conn){.slot = c->slot, .generation = c->generation};
    endpoint_settle(ep, c);
    return 0;
}

int rdt_close(struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t flush_ns, uint64_t now_ns)
{
    struct conn *c = endpoint_find(ep, conn);
    int err;

    if (!c)
        return RDT_ECONN;
    ep->now_ns = now_ns;
    err = conn_close(c, flush_ns, now_ns);
    endpoint_settle(ep, c);
    return err;
}

int rdt_shutdown(struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t now_ns)
{
    struct conn *c = endpoint_find(ep, conn);
    int err;

    if (!c)
        return RDT_ECONN;
    ep->now_ns = now_ns;
    err = conn_shutdown(c, now_ns);
    endpoint_settle(ep, c);
    return err;
}

int rdt_close_status(const struct rdt_endpoint *ep, struct rdt_conn conn)
{
    const struct conn *c = endpoint_find(ep, conn);

    if (!c)
        return RDT_ECONN;
    if (c->state < CONN_DRAINING || c->closed_owed)
        return RDT_EAGAIN;
    return c->has_aborted ? RDT_ABORTED : 0;
}

int rdt_abort(struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t now_ns)
{
    struct conn *c = endpoint_find(ep, conn);
    int err;

    if (!c)
        return RDT_ECONN;
    ep->now_ns = now_ns;
    err = conn_abort(c, now_ns);
    endpoint_settle(ep, c);
    return err;
}

void rdt_route_limit(struct rdt_endpoint *ep, const struct rdt_addr *peer, uint32_t datagram_bytes)
{
    for (uint32_t slot = 0; slot < ep->touched; slot++) {
        struct conn *c = &ep->conns[slot];

        if (c->state != CONN_FREE && memcmp(c->peer.ip, peer->ip, sizeof peer->ip) == 0)
            conn_on_route(c, datagram_bytes);
    }
}

int rdt_peer(const struct rdt_endpoint *ep, struct rdt_conn conn, struct rdt_addr *out)
{
    const struct conn *c = endpoint_find(ep, conn);

    if (!c)
        return RDT_ECONN;
    *out = c->peer;
    return 0;
}

uint64_t rdt_silence_ns(const struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t now_ns)
{
    const struct conn *c = endpoint_find(ep, conn);

    return c ? conn_silence_ns(c, now_ns) : 0;
}

int rdt_set_dead(struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t dead_ns, uint64_t now_ns)
{
    struct conn *c = endpoint_find(ep, conn);

    if (!c)
        return RDT_ECONN;
    ep->now_ns = now_ns;
    conn_set_dead(c, dead_ns);
    endpoint_settle(ep, c);
    return 0;
}

int rdt_set_ping(struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t ping_ns, uint64_t now_ns)
{
    struct conn *c = endpoint_find(ep, conn);

    if (!c)
        return RDT_ECONN;
    if (ping_ns == 0)
        return RDT_EINVAL;
    ep->now_ns = now_ns;
    conn_set_ping(c, ping_ns);
    endpoint_settle(ep, c);
    return 0;
}

int rdt_set_no_nat(struct rdt_endpoint *ep, struct rdt_conn conn, const struct rdt_addr *peer)
{
    struct conn *c = endpoint_find(ep, conn);

    if (!c)
        return RDT_ECONN;
    c->live.has_no_nat = rdt_addr_equal(peer, &c->peer);
    return 0;
}

int rdt_set_user(struct rdt_endpoint *ep, struct rdt_conn conn, void *user)
{
    struct conn *c = endpoint_find(ep, conn);

    if (!c)
        return RDT_ECONN;
    c->user = user;
    return 0;
}

void *rdt_user(const struct rdt_endpoint *ep, struct rdt_conn conn)
{
    const struct conn *c = endpoint_find(ep, conn);

    return c ? c->user : NULL;
}

void rdt_set_listen(struct rdt_endpoint *ep, bool listen)
{
    ep->env.config.listen = listen;
}

int rdt_set_key(struct rdt_endpoint *ep, const uint8_t key[RDT_KEY_BYTES])
{
    static const uint8_t zeros[RDT_KEY_BYTES];

    if (!psk_is_set(&ep->env.psk) || keyed_equal(key, zeros, sizeof zeros))
        return RDT_EINVAL;
    psk_set_key(&ep->env.psk, key);
    for (struct conn *c = ep->conns; c < ep->conns + ep->touched; c++) {
        if (c->state != CONN_CONNECTING)
            continue;
        conn_on_new_key(c);
        endpoint_settle(ep, c);
    }
    return 0;
}

int rdt_send(struct rdt_endpoint *ep, struct rdt_conn conn, const struct rdt_message *message,
             uint64_t now_ns)
{
    struct conn *c = endpoint_find(ep, conn);
    int err;

    ep->now_ns = now_ns;
    if (!c || !conn_is_usable(c))
        return RDT_ECONN;
    err = outbox_check(message);
    if (err == 0)
        err = outbox_put(&c->outbox, message, now_ns);
    if (err == 0)
        endpoint_settle(ep, c);
    return err;
}

int rdt_post(struct rdt_endpoint *ep, struct rdt_conn conn, const struct rdt_landing *landing,
             uint64_t now_ns)
{
    struct conn *c = endpoint_find(ep, conn);
    struct rdt_landing own = *landing;
    int err;

    ep->now_ns = now_ns;
    if (!c || !conn_is_usable(c))
        return RDT_ECONN;
    if (own.segments && own.cap == 0)
        own.cap = RDT_MESSAGE_MAX; /* nothing is kept: any length will do */
    const uint64_t whole_before = c->inbox.messages_whole;

    err = inbox_post(&c->inbox, &own);
    if (err == 0) {
        if (c->inbox.messages_whole != whole_before)
            ep->has_late_events = true; /* all of it had arrived early */
        conn_on_allowance(c, now_ns);
        if (c->inbox.promises.count > 0)
            acker_tell(&c->acker, now_ns + ep->env.config.max_ack_delay_ns);
        endpoint_settle(ep, c);
    }
    return err;
}

int rdt_unpost(struct rdt_endpoint *ep, struct rdt_conn conn, uint16_t channel, uint64_t tag)
{
    struct conn *c = endpoint_find(ep, conn);

    if (!c || !conn_is_usable(c))
        return RDT_ECONN;
    return inbox_unpost(&c->inbox, channel, tag);
}

int rdt_refuse(struct rdt_endpoint *ep, struct rdt_conn conn, uint16_t channel, uint64_t tag,
               uint64_t now_ns)
{
    struct conn *c = endpoint_find(ep, conn);
    int err;

    ep->now_ns = now_ns;
    if (!c || !conn_is_usable(c))
        return RDT_ECONN;
    err = inbox_refuse(&c->inbox, channel, tag);
    if (err == 0) {
        conn_on_allowance(c, now_ns);
        endpoint_settle(ep, c);
    }
    return err;
}

int rdt_cancel(struct rdt_endpoint *ep, struct rdt_conn conn, const void *user, uint64_t now_ns)
{
    struct conn *c = endpoint_find(ep, conn);
    int err;

    ep->now_ns = now_ns;
    if (!c)
        return RDT_ECONN;
    err = conn_cancel(c, user);
    if (err == 0) {
        conn_on_idle(c, now_ns);
        endpoint_settle(ep, c);
    }
    return err;
}

int rdt_move_body(struct rdt_endpoint *ep, struct rdt_conn conn, const void *user, const void *body)
{
    struct conn *c = endpoint_find(ep, conn);

    if (!c)
        return RDT_ECONN;
    const uint32_t slot = outbox_find_user(&c->outbox, user);

    if (slot == UINT32_MAX || !body)
        return RDT_EINVAL;
    c->outbox.messages[slot].body = body;
    return 0;
}

void rdt_release(struct rdt_endpoint *ep, const void *bytes, uint64_t now_ns)
{
    const struct pool_owner owner = *pool_owner(&ep->env.pool, bytes);
    struct conn *c;

    ep->now_ns = now_ns;
    if (owner.connection == POOL_NO_OWNER) {
        pool_give(&ep->env.pool, bytes);
        return;
    }
    c = &ep->conns[owner.connection];
    inbox_release(&c->inbox, owner.message);
    conn_on_allowance(c, now_ns);
    endpoint_settle(ep, c);
}

/* ---------- events ---------- */

static void fill_segment(struct rdt_endpoint *ep, const struct event_note *note,
                         struct rdt_event *out)
{
    const struct segment segment = segments_pop(&ep->env.segments);

    ep->trim.is_segment_out = true;
    out->segment = segment.bytes;
    out->offset = segment.offset;
    out->len = segment.len;
    if (segment.more > 0)
        events_put_back(&ep->env.events, *note);
}

size_t rdt_take_segments(struct rdt_endpoint *ep, size_t *stride)
{
    struct event_note note;

    *stride = 0;
    if (!ep->env.segments.is_in_run || !events_pop(&ep->env.events, &note))
        return 0;
    const struct segment rest = segments_pop_run(&ep->env.segments);

    *stride = rest.stride;
    return (size_t)rest.more + 1;
}

bool rdt_has_events(const struct rdt_endpoint *ep)
{
    return ep->env.events.count > 0;
}

bool rdt_has_segments(const struct rdt_endpoint *ep)
{
    return ep->env.segments.borrowed > 0;
}

static void fill_event(struct rdt_endpoint *ep, struct conn *c, const struct event_note *note,
                       struct rdt_event *out)
{
    *out = (struct rdt_event){.kind = note->kind,
                              .conn = {.slot = c->slot, .generation = c->generation}};
    switch (note->kind) {
    case RDT_EV_CONNECTED:
        out->user = c->user;
        out->peer = c->peer;
        out->incoming = note->detail != 0;
        break;
    case RDT_EV_MESSAGE:
    case RDT_EV_CANCELLED:
        inbox_fill_event(&c->inbox, note->subject, out);
        conn_on_allowance(c, ep->now_ns);
        break;
    case RDT_EV_OFFER:
        inbox_fill_event(&c->inbox, note->subject, out);
        break;
    case RDT_EV_SEGMENT:
        inbox_fill_event(&c->inbox, note->subject, out);
        fill_segment(ep, note, out);
        break;
    case RDT_EV_RELEASED:
        out->user = c->outbox.messages[note->subject].user;
        out->status = note->detail;
        outbox_on_told(&c->outbox, note->subject);
        conn_on_room(c);
        break;
    case RDT_EV_WRITABLE:
        out->user = c->user;
        c->writable_queued = false;
        c->outbox.writable_channels = 0;
        break;
    case RDT_EV_MOVED:
        out->user = c->user;
        out->peer = c->peer;
        c->moved_queued = false;
        break;
    case RDT_EV_CLOSED:
        out->user = c->user;
        out->peer = c->peer;
        out->reason = (enum rdt_closed)note->detail;
        out->status = c->has_peer_aborted ? RDT_ABORTED : RDT_OK;
        out->version = c->peer_version;
        ep->closed_stats.size = sizeof ep->closed_stats;
        rdt_conn_stats(ep, out->conn, &ep->closed_stats);
        c->closed_taken = true;
        break;
    }
}

/* An offer that nobody needs to answer any more, or room that was used up before it was told and
 * will be told anew. */
static bool is_void(struct rdt_endpoint *ep, struct conn *c, const struct event_note *note)
{
    if (note->kind == RDT_EV_WRITABLE && c->outbox.writable_channels == 0) {
        c->writable_queued = false;
        conn_on_room(c);
        return true;
    }
    if (note->kind != RDT_EV_OFFER || inbox_take_offer(&c->inbox, note->subject))
        return false;
    conn_on_allowance(c, ep->now_ns); /* its slot may be free now */
    endpoint_settle(ep, c);
    return true;
}

bool rdt_next_event(struct rdt_endpoint *ep, struct rdt_event *out)
{
    struct event_note note;
    struct conn *c;

    ep->has_late_events = false;
    ep->trim.is_segment_out = false;
    do {
        if (!events_pop(&ep->env.events, &note))
            return false;
        c = &ep->conns[note.connection];
    } while (is_void(ep, c, &note));
    fill_event(ep, c, &note, out);
    if (note.kind != RDT_EV_CONNECTED && note.kind != RDT_EV_WRITABLE &&
        note.kind != RDT_EV_SEGMENT)
        endpoint_settle(ep, c);
    return true;
}

bool rdt_next_rejection(struct rdt_endpoint *ep, struct rdt_rejection *out)
{
    return rejections_next(&ep->rejections, out);
}

/* ---------- statistics ---------- */

void endpoint_add_stats(struct rdt_stats *sum, const struct rdt_stats *part)
{
    sum->datagrams_sent += part->datagrams_sent;
    sum->datagrams_received += part->datagrams_received;
    sum->bytes_sent += part->bytes_sent;
    sum->bytes_received += part->bytes_received;
    sum->payload_sent += part->payload_sent;
    sum->payload_retransmitted += part->payload_retransmitted;
    sum->payload_received += part->payload_received;
    sum->datagrams_retransmitted += part->datagrams_retransmitted;
    sum->lost += part->lost;
    sum->spurious += part->spurious;
    sum->duplicate += part->duplicate;
    sum->reordered += part->reordered;
    sum->corrupt += part->corrupt;
    sum->malformed += part->malformed;
    sum->stray += part->stray;
    sum->pool_full += part->pool_full;
    sum->ptos += part->ptos;
    sum->repairs_sent += part->repairs_sent;
    sum->repair_bytes_sent += part->repair_bytes_sent;
    sum->repairs_received += part->repairs_received;
    sum->datagrams_restored += part->datagrams_restored;
    sum->paths_changed += part->paths_changed;
    sum->mtu_probes += part->mtu_probes;
    sum->mtu_falls += part->mtu_falls;
    sum->batching_stops += part->batching_stops;
    sum->messages_sent += part->messages_sent;
    sum->messages_received += part->messages_received;
    sum->marks_received += part->marks_received;
    sum->marks_reported += part->marks_reported;
    sum->payload_given_up += part->payload_given_up;
    sum->payload_missing += part->payload_missing;
    sum->messages_gapped += part->messages_gapped;
    sum->messages_lost += part->messages_lost;
    sum->gaps_full += part->gaps_full;
    sum->unplaced += part->unplaced;
}

struct rdt_stats endpoint_counters(const struct conn *c)
{
    struct rdt_stats stats = c->stats;

    stats.payload_received = c->inbox.bytes_new;
    stats.messages_received = c->inbox.messages_whole;
    stats.messages_gapped = c->inbox.messages_gapped;
    stats.payload_missing = c->inbox.bytes_missing;
    stats.payload_given_up = c->outbox.bytes_given_up;
    return stats;
}

static void read_delivery(const struct delivery *delivery, struct rdt_stats *stats)
{
    stats->payload_delivered = delivery->total.bytes;
    stats->delivery_ns = delivery->total.ns;
    stats->delivery_bytes_per_s = delivery_bytes_per_s(delivery);
}

static void give_stats(const struct rdt_stats *stats, struct rdt_stats *out)
{
    const size_t size = out->size < sizeof *stats ? out->size : sizeof *stats;

    memcpy(out, stats, size);
    out->size = size;
}

void rdt_closed_stats(const struct rdt_endpoint *ep, struct rdt_stats *out)
{
    give_stats(&ep->closed_stats, out);
}

void rdt_endpoint_stats(const struct rdt_endpoint *ep, struct rdt_stats *out)
{
    struct rdt_stats sum = ep->stats;

    for (uint32_t slot = 0; slot < ep->touched; slot++) {
        const struct conn *c = &ep->conns[slot];
        struct rdt_stats stats;

        if (c->state == CONN_FREE)
            continue;
        stats = endpoint_counters(c);
        endpoint_add_stats(&sum, &stats);
        sum.connections += conn_is_open(c);
    }
    sum.half_open = ep->half_open;
    sum.handshakes_rejected = ep->rejections.count;
    read_delivery(&ep->env.delivery, &sum);
    give_stats(&sum, out);
}

int rdt_conn_stats(const struct rdt_endpoint *ep, struct rdt_conn conn, struct rdt_stats *out)
{
    const struct conn *c = endpoint_find(ep, conn);
    struct rdt_stats stats;

    if (!c)
        return RDT_ECONN;
    stats = endpoint_counters(c);
    stats.rtt_min_ns = c->rtt.min_ns;
    stats.rtt_smoothed_ns = c->rtt.smoothed_ns;
    stats.cwnd_bytes = c->cc.cwnd_bytes;
    stats.in_flight_bytes = c->sent.in_flight_bytes;
    stats.pacing_bps = c->cc.pacing_bps;
    stats.datagram_bytes = c->datagram;
    stats.ecn_capable = c->ecn.state == ECN_CAPABLE;
    stats.drops_batches = c->batching.wait_ns > 0;
    stats.silent_ns = conn_silence_ns(c, ep->now_ns);
    read_delivery(&c->delivery, &stats);
    give_stats(&stats, out);
    return 0;
}
