/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CC_UNEVEN_H
#define RDT_CORE_CC_UNEVEN_H

/*
 * Corrects BBR's window and pacing rate on a path that delivers unevenly: a cellular link, busy
 * Wi-Fi, or any link that releases packets or acknowledgements in bunches.
 *
 * DESIGN: BBR paces at the peak rate, which on such a path is above the mean, so only its window
 * bounds the queue.  A small window then idles the link whenever acknowledgements pause, and a
 * large one becomes a standing queue.  Here the two jobs are separate:
 *
 *   - The pacing rate bounds the queue.  It is the mean delivery rate, corrected so that the bytes
 *     in flight just after an ACK approach a *target*: the BDP and a short queue.  That queue lets
 *     the link use a sudden rise in capacity, which the mean rate then follows.
 *   - The window only bounds what is sent while no ACK comes.  It exceeds the target by 1.5 times
 *     the largest recent *bunch*: the bytes that were acknowledged faster than the path's rate.  A
 *     link that merely stops and resumes makes no bunch, so little is added to its queue.
 *
 * Large bunches leave too long between corrections, so each would overshoot and add to the queue.
 * There BBR keeps its own pacing rate, and also its own window unless a bunch fills most of that.
 *
 * A path counts as uneven while its round trip repeatedly jumps by more than BBR's own window
 * absorbs.  Steady paths, which need no queue at all, are left alone.
 *
 * Sending on between ACKs would take most of a full queue from flows that wait for theirs.  So an
 * overflow suspends both corrections, until the path has shown no congestion for a while.
 */

#include "cc_model.h"
#include "cc_noise.h"

/* All zero at first. */
struct cc_uneven {
    bool is_uneven;
    bool is_active; /* is_uneven, and not suspended */
    uint64_t suspended_until_ns;
    uint64_t acked_ns;         /* when the previous ACK came */
    uint64_t sent_ns;          /* when its newest packet left */
    uint64_t payload_received; /* cc_ack.payload_received at that ACK */
    uint64_t own_bytes;        /* fading sums of the data in each direction */
    uint64_t peer_bytes;
    uint64_t late_ns;     /* fading sum of the round trip's jumps */
    uint64_t bunch_bytes; /* fading maximum */
    uint64_t mean_bytes;  /* fading sums, whose quotient is the mean rate */
    uint64_t mean_ns;
};

/* is_draining: the sender has slowed down on purpose, so this ACK does not show the mean rate. */
void cc_uneven_on_ack(struct cc_uneven *u, const struct cc_model *m, const struct cc_ack *ack,
                      bool is_draining);

/* The round that the latest ACK ended was congested. */
void cc_uneven_on_congestion(struct cc_uneven *u, const struct cc_tally *round,
                             const struct cc_noise *noise);

/* Replaces the model's rate for pacing while is_active.  In bytes per second. */
uint64_t cc_uneven_rate(const struct cc_uneven *u, const struct cc_model *m,
                        uint64_t in_flight_bytes);

/* Takes BBR's own window, and returns it unchanged on a steady path. */
uint64_t cc_uneven_window(const struct cc_uneven *u, const struct cc_model *m, uint64_t bytes);

#endif
