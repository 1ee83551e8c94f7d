/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_BATCHING_H
#define RDT_CORE_BATCHING_H

/*
 * Whether the path to a peer carries GSO batches.  Pure arithmetic.
 *
 * DESIGN: some drivers and container networks drop every batch without an error, and pass single
 * datagrams.  That is assumed when batched packets were lost in several separate bursts and none
 * arrived since the first, while a single datagram as large as they did: an outage or a smaller MTU
 * would have taken that one, too.  Probe timeouts supply the single datagrams.  Random loss can
 * look the same, and paths change, so batches are tried again at growing intervals.
 */

#include <stdbool.h>
#include <stdint.h>

enum { BATCHING_BURSTS = 4 };

struct batching {
    bool is_off;
    uint32_t bursts;      /* of lost batches since a batched packet arrived */
    uint32_t alone_bytes; /* the largest single datagram that arrived since the first */
    uint64_t burst_end;   /* SEQ: what was sent before belongs to the newest burst */
    uint64_t wait_ns;     /* before the next trial; 0: batches passed last time */
    uint64_t retry_ns;
};

/* All zero is the start: batches are used. */

/* Whether the next datagrams may leave as a batch. */
static inline bool batching_admits(struct batching *b, uint64_t now_ns)
{
    if (b->is_off && now_ns >= b->retry_ns)
        b->is_off = false;
    return !b->is_off;
}

static inline void batching_on_acked(struct batching *b, bool was_alone, uint32_t bytes)
{
    if (b->bursts == 0)
        return;
    if (!was_alone)
        *b = (struct batching){.burst_end = b->burst_end};
    else if (bytes > b->alone_bytes)
        b->alone_bytes = bytes;
}

/* A batched packet was found lost; next_seq: of the next to be sent.  true: batching is off now. */
bool batching_on_lost(struct batching *b, uint64_t seq, uint32_t bytes, uint64_t next_seq,
                      uint64_t now_ns);

#endif
