/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_BACKOFF_H
#define RDT_CORE_BACKOFF_H

/*
 * Pauses repairs that seem to cause losses.  Pure arithmetic.
 *
 * DESIGN: the first drops of a policer, of CoDel or of a short queue that many flows share look
 * random to path_loss.h.  Repairs then cause more drops, which ask for more repairs.  Random loss
 * does not depend on what is sent, so each of these is evidence of a full link:
 *   - Repairs, which end a burst, are lost much more often than its data.
 *   - The loss has risen since the repairs began, and a queue stands.  A queue alone is not enough,
 *     because jitter looks the same.
 *   - More than a fifth of the packets are lost, and a queue stands or fewer are lost without
 *     repairs.  If that is not yet known, a short first pause measures it.
 * A queue stands if it has not drained while these losses were counted.  The bursts of an
 * all-reduce build one too, but that is gone after each step.
 * Only new repairs can show that the link has room again, so a pause ends by itself.  It is counted
 * in packets, which bounds the share of such trials at any rate.
 */

#include "path_loss.h"

/* All zero at first. */
struct backoff {
    struct loss_counts before; /* while no repairs were allowed */
    struct loss_counts data;   /* this and the next: since the last pause */
    struct loss_counts repairs;
    /* The least round trips since `data` was last halved, and in the period before; 0: none. */
    uint64_t least_rtt_ns;
    uint64_t earlier_rtt_ns;
    uint32_t pause_packets; /* that are left; 0: repairs are allowed */
    uint8_t doublings;      /* of the next pause */
};

void backoff_on_acked(struct backoff *b, const struct path_loss *loss, bool is_repair);

/* Call it after path_loss_on_lost.  `min_rtt_ns` is the path's round trip without a queue. */
void backoff_on_lost(struct backoff *b, const struct path_loss *loss, bool is_repair,
                     uint64_t min_rtt_ns);

static inline bool backoff_allows_repairs(const struct backoff *b, const struct path_loss *loss)
{
    return loss->is_lossy && b->pause_packets == 0;
}

#endif
