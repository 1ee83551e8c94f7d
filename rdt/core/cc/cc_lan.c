/* SPDX-License-Identifier: MIT */

/*
 * RDT_CC_LAN: a window for a path without delay of its own.
 *
 * DESIGN: with a round trip under 200 us a machine talks to itself or to its neighbour, and what
 * can overflow is the receiver's socket buffer.  Pacing would cost more than it saves there: trains
 * leave as large as the socket takes them, and a window alone bounds what is under way.  It doubles
 * each round trip until something is lost, and from then on grows by a 256th of itself.  The delay
 * target: when the round trip, receiver included, has grown to two milliseconds, what is in flight
 * only waits longer, so the window shrinks by a 64th each round trip until it is back; that ends no
 * start-up, for a program that was not given a processor makes the round trip as long as a queue
 * does.  Both only where the window is what holds the sender back.  Losses, and marks of ECN, take
 * 15 % off, once a flight and not for nothing (cc_cut.h).  It is never below two BDP of the model:
 * a window under that leaves the path idle.
 */

#include "cc.h"

enum {
    WINDOW_FIRST = 10, /* datagrams */
    WINDOW_LEAST = 4,
    KEPT_AFTER_LOSS = 850,
    GROWTH = 256,
    SHRINKING = 64,
};

static const uint64_t calm_ns = 2000000; /* the delay target */
static const uint64_t min_rtt_window_ns = 10000000000;
static const uint64_t window_max = 1 << 20;
static const uint64_t window_first = 128 << 10;
static const uint64_t train_bytes = 64 << 10;

static void set_window(struct cc *cc, uint64_t window)
{
    const uint64_t floor =
        cc_most(2 * cc_model_bdp(&cc->model), cc_most(train_bytes, cc_datagrams(cc, WINDOW_FIRST)));

    cc->lan.window_bytes = cc_least(cc_most(window, floor), window_max);
    cc->cwnd_bytes = cc_most(cc->lan.window_bytes, cc_datagrams(cc, WINDOW_LEAST));
    cc->pacing_bps = 0;
}

static void lan_init(struct cc *cc, const struct cc_config *config)
{
    (void)config;
    cc->lan = (struct cc_lan){.window_bytes = window_first};
    set_window(cc, window_first);
}

static void take_loss(struct cc *cc, const struct cc_loss *loss)
{
    struct cc_lan *l = &cc->lan;

    if (!cc_cut_on_loss(&l->cut, loss))
        return;
    l->undo_window_bytes = l->window_bytes;
    l->undo_filled = l->filled;
    l->filled = true;
    l->window_bytes = cc_scaled(l->window_bytes, KEPT_AFTER_LOSS);
}

/* The window grows or shrinks only where it is what holds the sender back. */
static void steer(struct cc *cc, const struct cc_ack *ack)
{
    struct cc_lan *l = &cc->lan;

    if (ack->in_flight_before_bytes + 2 * train_bytes < l->window_bytes)
        return;
    if (ack->smoothed_rtt_ns >= calm_ns) {
        if (cc->model.round_started)
            l->window_bytes -= l->window_bytes / SHRINKING;
    } else if (!l->filled) {
        l->window_bytes += ack->sample->acked_bytes;
    } else if (cc->model.round_started) {
        l->window_bytes += cc_most(cc->datagram_bytes, l->window_bytes / GROWTH);
    }
}

static void lan_on_ack(struct cc *cc, const struct cc_ack *ack)
{
    if (ack->now_ns - cc->model.min_rtt_at_ns > min_rtt_window_ns)
        cc_model_renew_min_rtt(&cc->model, ack->now_ns);
    if (ack->lost_bytes > 0)
        take_loss(cc, &(struct cc_loss){.now_ns = ack->now_ns,
                                        .lost_bytes = ack->lost_bytes,
                                        .lost_sent_ns = ack->lost_sent_ns});
    steer(cc, ack);
    set_window(cc, cc->lan.window_bytes);
}

static void lan_on_loss(struct cc *cc, const struct cc_loss *loss)
{
    take_loss(cc, loss);
}

static void lan_on_spurious(struct cc *cc, const struct cc_spurious *spurious)
{
    struct cc_lan *l = &cc->lan;

    if (!cc_cut_on_spurious(&l->cut, spurious))
        return;
    l->filled = l->undo_filled;
    set_window(cc, cc_most(l->window_bytes, l->undo_window_bytes));
}

static void lan_on_persistent_congestion(struct cc *cc, uint64_t now_ns)
{
    cc_cut_on_collapse(&cc->lan.cut, now_ns);
    cc->lan.window_bytes = train_bytes;
    cc->cwnd_bytes = cc_datagrams(cc, WINDOW_LEAST);
}

static void lan_on_ce(struct cc *cc, const struct cc_ce *ce)
{
    take_loss(cc, &(struct cc_loss){.now_ns = ce->now_ns, .lost_sent_ns = ce->sent_ns});
}

const struct cc_ops cc_lan_ops = {
    .init = lan_init,
    .on_ack = lan_on_ack,
    .on_loss = lan_on_loss,
    .on_spurious = lan_on_spurious,
    .on_persistent_congestion = lan_on_persistent_congestion,
    .on_ce = lan_on_ce,
};
