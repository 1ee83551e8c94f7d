/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_WINDOW_H
#define RDT_TOOLS_TUNNEL_WINDOW_H

/*
 * The receiver's flow control for one stream.  Pure arithmetic.
 *
 * DESIGN: every stream owns TUNNEL_CREDIT_FIRST, so stalled streams can never stop another.  The
 * window follows a multiple of what the program reads in a round trip, and borrows the excess from
 * a budget that all streams share.  A fixed window would either hold back a long, fast path, or
 * let each stalled stream keep megabytes.
 */

#include <stdbool.h>
#include <stdint.h>

enum { WINDOW_BUDGET_BYTES = 256 << 20 };

struct window {
    uint64_t *budget_bytes;   /* what is left of the shared budget */
    uint32_t size_bytes;      /* what held_bytes should be */
    uint32_t held_bytes;      /* credit that was granted, and whose data is not consumed yet */
    uint32_t unused_bytes;    /* the part of that whose data has not arrived */
    uint64_t interval_bytes;  /* consumed in the present round trip */
    uint64_t interval_end_ns; /* of that round trip */
};

struct window_time {
    uint64_t now_ns;
    uint64_t rtt_ns;
};

void window_init(struct window *w, uint64_t *budget_bytes);

/* Returns the loan to the budget. */
void window_fini(struct window *w);

/* false: the frame exceeds the sender's credit. */
bool window_on_arrived(struct window *w, uint32_t data_len);
void window_on_consumed(struct window *w, uint32_t data_len, struct window_time time);

/* The credit to send now, or 0. */
uint32_t window_next_credit(struct window *w);

#endif
