/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CC_POLICER_H
#define RDT_CORE_CC_POLICER_H

/*
 * Limits BBR's pacing rate behind a policer: a token bucket that drops instead of queueing.
 *
 * DESIGN: a policer's losses come without delay, so they look random, and a sender that makes up
 * for them only loses more.  An experiment tells the two apart.  After steady, heavy loss, a
 * *trial* sends no faster than the path has delivered.  A policer then stops dropping, while random
 * loss stays the same.  A failed trial removes the limit at once and makes the next one rarer.
 *
 * After a successful trial the limit rises in growing steps, until the losses return or it no
 * longer holds the sender back.  That notices a policer that was lifted, and also ends a mistake.
 *
 * A steady delivery rate with high loss is not enough evidence without the trial, since a full link
 * with 20 % random loss has both.
 */

#include "cc_model.h"

struct cc_loss;

enum cc_policer_state {
    CC_POLICER_WATCHING, /* counts losses in slices of at least a round trip */
    CC_POLICER_SLOWING,  /* the limit is new, and faster packets are still in flight */
    CC_POLICER_TRIAL,
};

/* All zero at first. */
struct cc_policer {
    enum cc_policer_state state;
    uint16_t lossy_count;  /* consecutive slices with heavy loss */
    uint16_t raise_count;  /* since the last trial */
    uint16_t wait_count;   /* slices before another trial may be prepared */
    uint8_t failure_count; /* of recent trials */
    bool was_flooded;      /* the previous slice lost most of its packets */
    uint64_t limit;        /* bytes per second; 0: none */
    uint64_t slice_ns;     /* when the current slice or trial began */
    uint64_t lossy_ns;     /* when the first lossy slice ended, so the bucket was empty */
    struct cc_tally slice; /* since slice_ns */
    struct cc_tally lossy; /* from lossy_ns to slice_ns */
};

void cc_policer_on_ack(struct cc_policer *p, const struct cc_model *m, const struct cc_ack *ack,
                       uint32_t datagram_bytes);

/* Counts losses that a timer has found. */
void cc_policer_on_loss(struct cc_policer *p, const struct cc_loss *loss);
void cc_policer_on_spurious(struct cc_policer *p, uint64_t bytes);

/* The link has paused.  A rate measured across that time would be far too low. */
void cc_policer_on_pause(struct cc_policer *p);

/* Returns `rate`, or the limit if that is lower. */
uint64_t cc_policer_pacing(const struct cc_policer *p, uint64_t rate);

#endif
