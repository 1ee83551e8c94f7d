/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CC_BBR_H
#define RDT_CORE_CC_BBR_H

/*
 * State of RDT_CC_BBR, kept inside struct cc.  Nobody but cc_bbr.c looks into it; the idea, the
 * modes and the numbers are explained there.
 */

#include "cc_bounds.h"
#include "cc_growth.h"
#include "cc_noise.h"
#include "cc_probe.h"

struct cc;

enum cc_bbr_mode {
    CC_BBR_STARTUP,
    CC_BBR_DRAIN,
    CC_BBR_DOWN,
    CC_BBR_CRUISE,
    CC_BBR_REFILL,
    CC_BBR_UP,
    CC_BBR_PROBE_RTT,
};

struct cc_bbr {
    enum cc_bbr_mode mode;
    bool filled;             /* start-up has found the path's rate */
    bool leaping;            /* start-up: the window has been opened by what a train measured */
    bool window_held;        /* the window, not the pacer, held the sender back in this round */
    uint32_t loss_ppm;       /* threshold: of a round, beyond the path's own */
    uint64_t random;         /* splitmix64 state */
    uint64_t measured_round; /* that knew a rate which is the path's, not the application's; 0: not
                                yet */

    uint64_t mode_start_ns;
    uint64_t up_ns; /* the newest UP, DOWN and CRUISE began: what left when is judged by them */
    uint64_t down_ns;
    uint64_t cruise_ns;
    uint64_t mode_rounds;    /* that began in this mode */
    uint64_t cruise_rounds;  /* how many to cruise */
    uint64_t probe_until_ns; /* CC_BBR_PROBE_RTT: 0 while packets still drain */
    bool is_same_way;        /* CC_BBR_PROBE_RTT has shown that long round trips are no new route */
    struct cc_probe probe;   /* the newest UP */
    struct cc_tally judged;  /* of the rounds that are judged together */
    struct cc_tally calm; /* of this round: of what left before or after, and found no long queue */

    struct cc_growth growth; /* of a start-up */
    struct cc_noise noise;
    struct cc_bounds bounds;
    uint32_t longer_rounds; /* in a row, that were much longer than the shortest */
    uint64_t slack_ns;      /* of rate, held in flight beyond what the model asks for */
    uint64_t undo_slack_ns; /* before the bounds were lowered */

    uint64_t marked_bytes; /* of this round, by ECN */
};

#endif
