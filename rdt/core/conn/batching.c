/* SPDX-License-Identifier: MIT */
/*
 * Paths that drop GSO batches; see batching.h.
 */
#include "batching.h"

enum { WAIT_FACTOR = 4 };

static const uint64_t wait_first_ns = 2500000000;
static const uint64_t wait_last_ns = 640000000000;

bool batching_on_lost(struct batching *b, uint64_t seq, uint32_t bytes, uint64_t next_seq,
                      uint64_t now_ns)
{
    if (b->is_off || seq < b->burst_end)
        return false;
    b->burst_end = next_seq;
    /* The first packet of a batch is its largest. */
    if (++b->bursts < BATCHING_BURSTS || b->alone_bytes < bytes)
        return false;
    b->is_off = true; /* the evidence stays, so one lost burst ends the next trial */
    if (b->wait_ns < wait_last_ns)
        b->wait_ns = b->wait_ns > 0 ? WAIT_FACTOR * b->wait_ns : wait_first_ns;
    b->retry_ns = now_ns + b->wait_ns;
    return true;
}
