/* SPDX-License-Identifier: MIT */
#ifndef RDT_URING_COALESCE_H
#define RDT_URING_COALESCE_H

/*
 * Receive coalescing: decides when the driver lets a steady stream collect in the socket for a
 * short pause instead of waking for every arrival.  Pure arithmetic: no clock, no I/O.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { COALESCE_PAUSE_MIN_NS = 400000, COALESCE_PAUSE_MAX_NS = 2000000 };

struct coalesce {
    uint64_t bytes_max; /* that may collect during one pause */
    uint64_t limit_ns;  /* the longest pause that the round trips allow */
    uint64_t pause_ns;  /* of the current series of pauses */
    uint64_t start_ns;  /* of the current measurement or pause */
    uint64_t bytes;     /* received since start_ns */
    uint32_t sleeps;    /* since start_ns */
    size_t largest_len; /* of the datagrams since start_ns */
    size_t last_len;
    uint64_t last_sleep_ns;
    uint64_t expected_bytes; /* per pause, at the rate measured without pauses */
    uint32_t pauses;         /* in a row; 0 while measuring */
    uint64_t backoff_ns;
    uint64_t retry_ns; /* no pause before this time */
};

void coalesce_init(struct coalesce *c, uint64_t socket_bytes);

/* The shortest round trip of the connections that a pause would delay.  0, as at first: unknown. */
void coalesce_set_rtt(struct coalesce *c, uint64_t rtt_ns);

/* `len` bytes, not 0, in datagrams of segment_len; the last may be shorter. */
static inline void coalesce_on_datagrams(struct coalesce *c, size_t len, size_t segment_len)
{
    const size_t first_len = len < segment_len ? len : segment_len;

    c->bytes += len;
    c->last_len = (len - 1) % segment_len + 1;
    if (first_len > c->largest_len)
        c->largest_len = first_len;
}

/* While true, empty the socket before coalesce_on_sleep, which judges the last pause by its yield.
 */
static inline bool coalesce_is_active(const struct coalesce *c)
{
    return c->pauses > 0;
}

/* The driver is about to sleep.  true: ignore the socket for up to `pause_ns`. */
bool coalesce_on_sleep(struct coalesce *c, uint64_t now_ns);

#endif
