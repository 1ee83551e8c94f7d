/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CC_BOUNDS_H
#define RDT_CORE_CC_BOUNDS_H

/*
 * What congestion lets be in flight: in the long run, and until the next probe.  Bounds that prove
 * harmless rise, round trip by round trip; one whose losses all prove spurious was none.
 */

#include <stdbool.h>
#include <stdint.h>

struct cc_bounds {
    uint64_t hi_bytes;  /* in the long run; UINT64_MAX: no bound */
    uint64_t hi_rounds; /* since it was last lowered */
    uint64_t lo_bytes;  /* until the next probe */
    uint64_t lo_rate;   /* as lo_bytes: bytes a second */
    uint64_t undo_hi_bytes;
    uint64_t undo_lo_bytes;
    uint64_t undo_lost_bytes; /* losses behind the newest that have not proven spurious */
};

/* There are none. */
void cc_bounds_lift(struct cc_bounds *b);

/* A probe begins. */
void cc_bounds_lift_lo(struct cc_bounds *b);

/* They are about to be lowered for so many losses; 0: nothing takes it back. */
void cc_bounds_keep(struct cc_bounds *b, uint64_t lost_bytes);

/* A round trip has passed without harm.  gently: others may need the time to take their part.  A
 * bound over `enough` is none. */
void cc_bounds_raise(struct cc_bounds *b, uint32_t datagram_bytes, bool gently, uint64_t enough);

/* true: the newest was for nothing, and is taken back. */
bool cc_bounds_on_spurious(struct cc_bounds *b, uint64_t bytes);

#endif
