/* SPDX-License-Identifier: MIT */
/*
 * Datagrams to connections, and time; see endpoint.h.
 */
#include "endpoint.h"

#include "../conn/conn_run.h"

#include <assert.h>
#include <string.h>

#define NIL UINT32_MAX

/* ---------- slots ---------- */

struct conn *endpoint_take_slot(struct rdt_endpoint *ep)
{
    struct conn *c;
    uint32_t slot;

    if (ep->free_count > 0) {
        ep->trim.slot_count -= ep->trim.slot_count == ep->free_count;
        return &ep->conns[ep->free_slots[--ep->free_count]];
    }
    if (ep->touched == ep->env.config.connections_max)
        return NULL;
    if (ep->touched == ep->growth.slots && !endpoint_grow(ep)) {
        ep->stats.memory_refusals++;
        return NULL;
    }
    slot = ep->touched++;
    c = &ep->conns[slot];
    *c = (struct conn){.env = &ep->env,
                       .memory = ep->conn_memory + slot * ep->conn_stride,
                       .slot = slot,
                       .generation = 1,
                       .state = CONN_FREE};
    return c;
}

bool endpoint_has_slot(const struct rdt_endpoint *ep)
{
    return ep->free_count > 0 || ep->touched < ep->env.config.connections_max;
}

/* Nobody who has seen any number of nonces and CIDs can tell the next ones. */
static void draw(struct rdt_endpoint *ep, struct conn_seed *seed)
{
    uint8_t number[8];
    uint8_t drawn[32];

    store_le64(number, ep->drawn++);
    keyed_hash(&ep->draw_key, number, sizeof number, drawn, sizeof drawn);
    memcpy(seed->nonce, drawn, FRAME_NONCE);
    seed->random = load_le64(drawn + FRAME_NONCE);
    seed->cid = load_le32(drawn + FRAME_NONCE + 8);
}

struct conn_seed endpoint_draw_seed(struct rdt_endpoint *ep, uint32_t slot,
                                    const struct rdt_addr *peer, const struct rdt_addr *local)
{
    struct conn_seed seed = {.peer = *peer, .local = *local};

    do {
        draw(ep, &seed);
        seed.cid = seed.cid << ep->slot_bits | slot;
    } while (seed.cid == 0);
    return seed;
}

struct conn *endpoint_find_cid(struct rdt_endpoint *ep, uint32_t cid)
{
    uint32_t slot = cid & ((1u << ep->slot_bits) - 1);

    if (slot >= ep->touched || ep->conns[slot].cid != cid)
        return NULL;
    return ep->conns[slot].state != CONN_FREE ? &ep->conns[slot] : NULL;
}

struct conn *endpoint_find(const struct rdt_endpoint *ep, struct rdt_conn handle)
{
    struct conn *c;

    if (handle.slot >= ep->touched)
        return NULL;
    c = &ep->conns[handle.slot];
    if (c->generation != handle.generation || c->state == CONN_FREE)
        return NULL;
    return c->announced && !c->closed_taken ? c : NULL;
}

/* ---------- turns and timers ---------- */

void endpoint_enqueue(struct rdt_endpoint *ep, struct conn *c)
{
    if (c->is_queued)
        return;
    c->is_queued = true;
    c->queue_next = NIL;
    if (ep->queue_tail != NIL)
        ep->conns[ep->queue_tail].queue_next = c->slot;
    else
        ep->queue_head = c->slot;
    ep->queue_tail = c->slot;
}

static void retire(struct rdt_endpoint *ep, struct conn *c)
{
    const struct rdt_stats stats = endpoint_counters(c);

    endpoint_add_stats(&ep->stats, &stats);
    endpoint_unlink(ep, c);
    conn_fini(c);
    ep->free_slots[ep->free_count++] = c->slot;
}

static void count_half_open(struct rdt_endpoint *ep, struct conn *c)
{
    const bool is_half_open = c->state == CONN_ACCEPTING;

    if (is_half_open && !c->is_half_open)
        ep->half_open++;
    else if (!is_half_open && c->is_half_open)
        ep->half_open--;
    c->is_half_open = is_half_open;
}

static void count_delivery(struct rdt_endpoint *ep, struct conn *c)
{
    const struct delivery_event event = {
        .now_ns = ep->now_ns,
        .rtt_ns = c->rtt.smoothed_ns,
        .acked_bytes = c->outbox.bytes_acked - c->delivery.total.bytes,
        .was_busy = c->delivery.busy_count > 0,
        .is_busy = conn_is_open(c) && c->outbox.pending_bytes > 0,
    };

    if (event.acked_bytes == 0 && event.is_busy == event.was_busy)
        return;
    delivery_update(&c->delivery, &event);
    delivery_update(&ep->env.delivery, &event);
}

static void set_timer(struct rdt_endpoint *ep)
{
    if (ep->untimed != NIL)
        timers_set(&ep->timers, ep->untimed, conn_deadline(&ep->conns[ep->untimed]));
    ep->untimed = NIL;
}

void endpoint_retime(struct rdt_endpoint *ep, const struct conn *c)
{
    if (ep->untimed == c->slot)
        return;
    set_timer(ep);
    ep->untimed = c->slot;
}

uint64_t endpoint_busy_rtt_ns(const struct rdt_endpoint *ep)
{
    return busy_rtt_ns(&ep->busy_rtt);
}

void endpoint_settle(struct rdt_endpoint *ep, struct conn *c)
{
    if (c->outbox.pending_bytes > 0 || c->acker.data_ns == ep->now_ns)
        busy_rtt_sample(&ep->busy_rtt, c->rtt.min_ns, ep->now_ns);
    count_half_open(ep, c);
    count_delivery(ep, c);
    if (c->state >= CONN_CLOSING)
        endpoint_take_back(ep, c);
    else if (lender_is_wanted(&ep->env.lender))
        endpoint_pass_on(ep, c);
    if (c->state == CONN_DEAD && c->closed_taken)
        retire(ep, c);
    else
        endpoint_enqueue(ep, c);
    endpoint_retime(ep, c);
}

/* Shares that have changed are told at once. */
static void share_out(struct rdt_endpoint *ep)
{
    uint32_t slot;

    granter_plan(&ep->env.granter, ep->now_ns);
    while (granter_next_changed(&ep->env.granter, &slot)) {
        news_hurry(&ep->conns[slot].news);
        endpoint_settle(ep, &ep->conns[slot]);
    }
}

static uint64_t earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

uint64_t rdt_deadline(const struct rdt_endpoint *ep)
{
    const bool waits = endpoint_is_paused(ep) && endpoint_has_queued(ep);
    const uint64_t own_ns =
        earlier(granter_deadline(&ep->env.granter), waits ? ep->env.limiter.resume_ns : UINT64_MAX);

    if (ep->has_late_events)
        return 0;
    if (ep->untimed == NIL)
        return earlier(own_ns, timers_next(&ep->timers));
    return earlier(earlier(own_ns, conn_deadline(&ep->conns[ep->untimed])),
                   timers_next_but(&ep->timers, ep->untimed));
}

void rdt_on_timeout(struct rdt_endpoint *ep, uint64_t now_ns)
{
    ep->now_ns = now_ns;
    ep->has_late_events = false;
    set_timer(ep);
    for (uint32_t left = ep->timers.count; left > 0 && timers_next(&ep->timers) <= now_ns; left--) {
        struct conn *c = &ep->conns[timers_next_slot(&ep->timers)];

        conn_on_timeout(c, now_ns);
        endpoint_settle(ep, c);
        set_timer(ep);
    }
    granter_on_timeout(&ep->env.granter, now_ns);
    share_out(ep);
}

/* ---------- datagrams in ---------- */

/* A new packet that was not sent from where the peer was so far. */
static void follow(struct rdt_endpoint *ep, struct conn *c, const struct rdt_arrival *arrival)
{
    const struct conn_seed drawn = endpoint_draw_seed(ep, c->slot, &c->peer, &c->local);

    if (!c->path.is_answered || !rdt_addr_equal(&c->path.to, &arrival->from)) {
        path_on_elsewhere(&c->path, arrival, drawn.random, conn_pto_ns(c), ep->now_ns);
        return;
    }
    endpoint_unlink(ep, c);
    if (memcmp(c->peer.ip, arrival->from.ip, sizeof c->peer.ip) != 0) {
        mtu_on_moved(&c->mtu);
        conn_on_mtu(c);
        conn_on_moved(c, &arrival->from, drawn.random);
    }
    c->peer = arrival->from;
    c->local = arrival->local;
    endpoint_on_moved(ep, c);
    c->path = (struct path){.is_asked = false};
    c->acker.due = true; /* what was acknowledged meanwhile went to the old place */
    ecn_on_path_changed(&c->ecn, c->sent.next_seq);
    liveness_forget_bounce(&c->live);
    c->live.has_no_nat = false;
    c->stats.paths_changed++;
    conn_tell_moved(c);
}

/* The peer is heard again, at the address of ours that works.  A PATH question only tries one. */
static void adopt_local(struct conn *c, const struct frame *frame,
                        const struct rdt_arrival *arrival)
{
    if (!rdt_addr_equal(&arrival->from, &c->peer))
        return;
    c->local = arrival->local;
    c->is_roaming = frame->type == FRAME_PATH;
}

/* true: it was new, in order, and came from the usual address. */
static bool take_packet(struct rdt_endpoint *ep, struct conn *c, const struct frame *frame,
                        const struct rdt_arrival *arrival)
{
    const uint64_t taken = c->stats.datagrams_received;
    const bool is_newest = frame->seq >= c->received.end;
    const bool follows_data =
        frame_has_chunks((enum frame_type)frame->type) || frame->type == FRAME_REPAIR;

    if (frame->seq > c->received.end && !c->received.bits && (conn_has_desk(c) || follows_data))
        endpoint_lend_for_gap(ep, c);
    conn_on_packet(c, frame,
                   reader_make((const uint8_t *)arrival->bytes + conn_prefix(c),
                               arrival->len - conn_prefix(c)),
                   ep->now_ns);
    if (c->stats.datagrams_received != taken) {
        ecn_on_received(&c->ecn, arrival->ecn);
        c->stats.marks_received += arrival->ecn == ECN_CE;
    }
    if (is_newest && c->stats.datagrams_received != taken && conn_is_open(c) &&
        !rdt_addr_equal(&arrival->from, &c->peer))
        follow(ep, c, arrival);
    if (c->is_roaming && is_newest && c->stats.datagrams_received != taken)
        adopt_local(c, frame, arrival);
    c->path.is_answered = false;
    return is_newest && c->stats.datagrams_received != taken && !c->is_roaming &&
           rdt_addr_equal(&arrival->from, &c->peer);
}

static bool decode(const struct rdt_endpoint *ep, struct frame *out, const uint8_t *bytes,
                   size_t len)
{
    if (psk_is_set(&ep->env.psk))
        return frame_decode_encrypted(out, bytes, len);
    return frame_decode(out, bytes, len);
}

static bool open_packet(struct conn *c, const struct frame *frame,
                        const struct rdt_arrival *arrival)
{
    if ((frame->flags & FRAME_PROTECTED) && conn_is_open(c))
        return conn_verify_protected(c, frame, arrival->bytes, arrival->len);
    return conn_verify(c, arrival->bytes, arrival->len);
}

/* The connection that an authentic packet belongs to.  NULL: the datagram needs nothing more. */
static struct conn *open_datagram(struct rdt_endpoint *ep, const struct rdt_arrival *arrival,
                                  struct frame *frame)
{
    struct conn *c;

    if (!decode(ep, frame, arrival->bytes, arrival->len)) {
        ep->stats.malformed++;
        return NULL;
    }
    if (frame_is_public((enum frame_type)frame->type)) {
        endpoint_on_public(ep, frame, arrival);
        return NULL;
    }
    c = endpoint_find_cid(ep, frame->cid);
    if (!c) {
        endpoint_on_unknown(ep, frame, arrival);
        return NULL;
    }
    if (!conn_has_key(c)) {
        ep->stats.stray++;
        return NULL;
    }
    if (!open_packet(c, frame, arrival)) {
        c->stats.corrupt++;
        return NULL;
    }
    if (c->state == CONN_ACCEPTING) /* it has proved its address */
        endpoint_on_proved(ep, c);
    return c;
}

static void end_run(struct rdt_endpoint *ep, struct conn_run *run, uint8_t ecn)
{
    struct conn *c = run->conn;

    if (!c)
        return;
    conn_end_run(run, ecn, ep->now_ns);
    endpoint_settle(ep, c);
    share_out(ep);
}

/* One datagram of a batch.  If it `has_more`, a run may begin with it. */
static void input(struct rdt_endpoint *ep, const struct rdt_arrival *arrival, struct conn_run *run,
                  bool has_more)
{
    struct conn *c = run->conn;
    struct frame frame;

    if (c && conn_run_expects(run, arrival->bytes, arrival->len)) {
        const bool is_authentic = conn_verify(c, arrival->bytes, arrival->len);

        if (is_authentic && conn_extend_run(run))
            return;
        frame = run->frame;
        frame.seq += run->count;
        end_run(ep, run, arrival->ecn);
        if (!is_authentic) {
            c->stats.corrupt++;
            return;
        }
    } else {
        end_run(ep, run, arrival->ecn);
        c = open_datagram(ep, arrival, &frame);
        if (!c)
            return;
    }
    const bool is_usual = take_packet(ep, c, &frame, arrival);

    endpoint_settle(ep, c);
    share_out(ep);
    if (is_usual && has_more)
        conn_begin_run(c, run, (const uint8_t *)arrival->bytes + arrival->len, arrival->len);
}

/* `len` bytes of the batch are left. */
static bool continues_run(const struct conn_run *run, const uint8_t *bytes, size_t len)
{
    return run->conn && len >= run->len && conn_run_expects(run, bytes, run->len);
}

size_t rdt_input_train(struct rdt_endpoint *ep, const struct rdt_arrival *arrival,
                       size_t segment_len, uint64_t now_ns)
{
    struct rdt_arrival datagram = *arrival;
    struct conn_run run;
    size_t left = arrival->len;

    ep->now_ns = now_ns;
    assert(!rdt_has_segments(ep)); /* they would change under the reader */
    run.conn = NULL;
    for (;;) {
        datagram.len = segment_len > 0 && segment_len < left ? segment_len : left;
        left -= datagram.len;
        input(ep, &datagram, &run, left > 0);
        if (left == 0)
            break;
        datagram.bytes = (uint8_t *)datagram.bytes + datagram.len;
        /* The program sees a message's segments before the next message begins, and so can post
         * for that one in time. */
        if (rdt_has_segments(ep) && !continues_run(&run, datagram.bytes, left))
            break;
    }
    end_run(ep, &run, arrival->ecn);
    return arrival->len - left;
}

void rdt_input(struct rdt_endpoint *ep, const struct rdt_arrival *arrival, uint64_t now_ns)
{
    rdt_input_train(ep, arrival, 0, now_ns);
}

void rdt_input_unreachable(struct rdt_endpoint *ep, const struct rdt_addr *to, const void *quoted,
                           size_t len, uint64_t now_ns)
{
    struct frame frame;
    struct conn *c;

    ep->now_ns = now_ns;
    if (!decode(ep, &frame, quoted, len) || frame_is_public((enum frame_type)frame.type))
        return;
    c = endpoint_find_sender(ep, frame.cid, to);
    if (!c)
        return;
    conn_on_bounce(c, frame.seq, now_ns);
    endpoint_settle(ep, c);
}
