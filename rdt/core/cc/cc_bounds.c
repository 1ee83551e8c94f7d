/* SPDX-License-Identifier: MIT */
/*
 * Bounds on what is in flight; see cc_bounds.h.
 */
#include "cc_bounds.h"

#include "cc_model.h"

enum {
    GENTLE_GROWTH = 4096, /* by 1 + n^2 / this datagrams in the n-th round trip, ... */
    GROWTH = 16,          /* ... else by one part in so many */
};

void cc_bounds_lift(struct cc_bounds *b)
{
    *b = (struct cc_bounds){.hi_bytes = UINT64_MAX, .lo_bytes = UINT64_MAX, .lo_rate = UINT64_MAX};
}

void cc_bounds_lift_lo(struct cc_bounds *b)
{
    b->lo_bytes = UINT64_MAX;
    b->lo_rate = UINT64_MAX;
}

void cc_bounds_keep(struct cc_bounds *b, uint64_t lost_bytes)
{
    b->undo_hi_bytes = b->hi_bytes;
    b->undo_lo_bytes = b->lo_bytes;
    b->undo_lost_bytes = lost_bytes;
    b->hi_rounds = 0;
}

static uint64_t raised(uint64_t bound, uint64_t by, uint64_t enough)
{
    return bound == UINT64_MAX || bound + by > enough ? UINT64_MAX : bound + by;
}

void cc_bounds_raise(struct cc_bounds *b, uint32_t datagram_bytes, bool gently, uint64_t enough)
{
    const uint64_t gentle = datagram_bytes * (1 + b->hi_rounds * b->hi_rounds / GENTLE_GROWTH);

    b->hi_rounds++;
    b->hi_bytes =
        raised(b->hi_bytes, gently ? gentle : b->hi_bytes / GROWTH + datagram_bytes, enough);
    b->lo_bytes = raised(b->lo_bytes, b->lo_bytes / GROWTH + datagram_bytes, enough);
}

bool cc_bounds_on_spurious(struct cc_bounds *b, uint64_t bytes)
{
    if (b->undo_lost_bytes == 0)
        return false;
    b->undo_lost_bytes -= cc_least(b->undo_lost_bytes, bytes);
    if (b->undo_lost_bytes > 0)
        return false;
    b->hi_bytes = cc_most(b->hi_bytes, b->undo_hi_bytes);
    b->lo_bytes = cc_most(b->lo_bytes, b->undo_lo_bytes);
    b->lo_rate = UINT64_MAX;
    return true;
}
