/* SPDX-License-Identifier: MIT */
#include "window.h"

#include "frame.h"

#include <assert.h>

enum {
    /* One for the credit to arrive, and the others for a retransmission that is lost again. */
    ROUND_TRIPS = 4,
    INTERVAL_MIN_NS = 2000000,
    DECAY_PARTS = 8,  /* an interval takes one of these from the size */
    GRANT_PARTS = 8,  /* credit is sent once it amounts to one of these */
    BUDGET_PARTS = 8, /* a stream borrows at most one of these, so that later ones find some */
};

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t loan_bytes(const struct window *w)
{
    return larger(w->held_bytes, TUNNEL_CREDIT_FIRST) - TUNNEL_CREDIT_FIRST;
}

static void set_held(struct window *w, uint32_t held_bytes)
{
    *w->budget_bytes += loan_bytes(w);
    w->held_bytes = held_bytes;
    assert(loan_bytes(w) <= *w->budget_bytes);
    *w->budget_bytes -= loan_bytes(w);
}

void window_init(struct window *w, uint64_t *budget_bytes)
{
    *w = (struct window){.size_bytes = TUNNEL_CREDIT_FIRST,
                         .held_bytes = TUNNEL_CREDIT_FIRST,
                         .unused_bytes = TUNNEL_CREDIT_FIRST};
    w->budget_bytes = budget_bytes;
}

void window_fini(struct window *w)
{
    set_held(w, 0);
}

bool window_on_arrived(struct window *w, uint32_t data_len)
{
    const uint32_t cost = data_len + TUNNEL_DATA_OVERHEAD;

    if (cost > w->unused_bytes)
        return false;
    w->unused_bytes -= cost;
    return true;
}

void window_on_consumed(struct window *w, uint32_t data_len, struct window_time time)
{
    const uint32_t cost = data_len + TUNNEL_DATA_OVERHEAD;

    assert(cost <= w->held_bytes - w->unused_bytes);
    set_held(w, w->held_bytes - cost);
    if (time.now_ns >= w->interval_end_ns) {
        w->size_bytes -= w->size_bytes / DECAY_PARTS;
        w->interval_bytes = 0;
        w->interval_end_ns = time.now_ns + larger(time.rtt_ns, INTERVAL_MIN_NS);
    }
    w->interval_bytes += cost;
    const uint64_t wanted = larger(ROUND_TRIPS * w->interval_bytes, TUNNEL_CREDIT_FIRST);

    w->size_bytes = (uint32_t)smaller(larger(w->size_bytes, wanted), TUNNEL_CREDIT_MAX);
}

uint32_t window_next_credit(struct window *w)
{
    const uint64_t loan_max = (loan_bytes(w) + *w->budget_bytes) / BUDGET_PARTS;
    const uint32_t size = (uint32_t)smaller(w->size_bytes, TUNNEL_CREDIT_FIRST + loan_max);

    if (w->held_bytes > size - size / GRANT_PARTS)
        return 0;
    const uint32_t credit = size - w->held_bytes;

    set_held(w, size);
    w->unused_bytes += credit;
    return credit;
}
