/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_PATH_LOSS_H
#define RDT_CORE_PATH_LOSS_H

/*
 * How often, and in how long bursts, a path loses packets without a queue, and how many repairs a
 * block therefore needs.  Pure arithmetic.
 *
 * DESIGN: repairs make the losses of a full queue worse, so packets that met a queue are counted
 * apart, and a path that loses clearly more of those is not lossy.  A queue can be of any
 * size, so a packet has met it if its round trip is in the upper half of the recent range.  BBR's
 * own estimate (cc_noise.h) cannot serve here: it needs whole probing cycles, which short exchanges
 * never complete.
 */

#include "../recovery/loss_counts.h"

#include <stdbool.h>
#include <stdint.h>

struct path_loss {
    struct loss_counts calm;
    struct loss_counts queued;
    uint64_t low_ns; /* the range of recent round trips; 0: there was none */
    uint64_t high_ns;
    uint64_t burst_end; /* the SEQ that would continue the newest burst */
    uint32_t burst_len;
    uint8_t queues; /* whether the newest two acknowledgements met one, the newest in bit 0 */
    bool is_lossy;
};

/* `rtt_ns` is the newest round trip, or 0 if there has been none. */
void path_loss_on_acked(struct path_loss *loss, uint32_t packets, uint64_t rtt_ns);
void path_loss_on_lost(struct path_loss *loss, uint64_t seq);

/* A packet that was declared lost has arrived after all. */
void path_loss_on_spurious(struct path_loss *loss);

/* The fewest repairs for `count` packets that fail with a probability of at most `risk`, up to
 * REPAIR_ROWS.  The path must be lossy. */
uint32_t path_loss_repairs(const struct path_loss *loss, uint32_t count, double risk);

#endif
