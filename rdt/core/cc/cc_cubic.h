/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CC_CUBIC_H
#define RDT_CORE_CC_CUBIC_H

/*
 * State of RDT_CC_CUBIC, kept inside struct cc.  Nobody but cc_cubic.c looks into it; the idea and
 * the numbers are explained there.
 */

#include "cc_cut.h"

/* How the window grows: what an undone reduction brings back. */
struct cc_cubic_curve {
    uint64_t window_bytes;    /* in the copy only: the window itself is cc's */
    uint64_t threshold_bytes; /* slow start below this; UINT64_MAX: not known yet */
    uint64_t peak_bytes;      /* W_max: where the curve is flat */
    uint64_t prior_bytes;     /* the window before the last reduction */
    uint64_t flat_ns;         /* K: how long after its beginning the curve is at its peak */
    uint64_t age_ns;          /* time that the window was in use since then */
    uint64_t friendly_bytes;  /* W_est: what Reno would have by now */
    uint64_t friendly_rest;   /* acknowledged bytes that have not yet raised that, in 1/1000 */
    uint64_t growth_rest;     /* and the window: bytes times bytes */
    bool has_begun;           /* the fields from flat_ns on are valid */
};

/* HyStart++: does the round trip grow while the window doubles? */
struct cc_cubic_start {
    uint64_t round_end_delivered;
    uint64_t last_rtt_ns; /* smallest of the round before; UINT64_MAX: none */
    uint64_t rtt_ns;      /* and of this one */
    uint32_t samples;     /* of this round */
    uint32_t slow_rounds; /* rounds of conservative slow start; 0: not in it */
    uint64_t baseline_ns; /* the round trip at which that began */
};

struct cc_cubic {
    struct cc_cubic_curve curve;
    struct cc_cubic_start start;
    uint64_t min_rtt_ns; /* UINT64_MAX: none yet */
    uint64_t acked_ns;   /* when the last ACK came */

    struct cc_cut cut;
    struct cc_cubic_curve undo; /* before the last reduction */

    bool has_collapsed; /* persistent congestion, and no ACK since */
    uint64_t collapsed_ns;
    struct cc_cubic_curve uncollapsed;
};

#endif
