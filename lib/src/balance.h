/* SPDX-License-Identifier: MIT */
#ifndef LIB_BALANCE_H
#define LIB_BALANCE_H

/*
 * DESIGN: keeps the shares (shares.h) of stripes on different interfaces up to date, and equal on
 * all ranks.  Each rank times its parts.  Every so many large calls, a small all-reduce of the
 * library's own, the review, adds up these measurements.  It runs on the second stripe, just ahead
 * of a call's part, so it takes no place in the caller's sequence and ends before that call does.
 * Its sums take effect where the next review starts, which is the same call on every rank.
 *
 * The speed that a card reports says nothing about the switch or the other ranks, and a probe would
 * delay every connect.
 */

#include "group.h"
#include "shares.h"

/* Times the parts of one stripe.  Starts zeroed. */
struct meter {
    struct work finished; /* since the latest review */
    uint64_t ordinal;     /* of the part that is being timed; 0: none */
    uint64_t len, started_ns;
};

/* On the member's thread, after each step. */
void meter_sample(struct meter *meter, const struct member *member);

/* The caller provides the lock. */
struct balance {
    struct shares shares;
    bool is_measured;                          /* otherwise the shares stay equal */
    uint64_t calls_count, next_review;         /* both count large calls */
    struct gradwire_request *review;           /* the latest, or NULL */
    struct work sums[GRADWIRE_IO_THREADS_MAX]; /* its buffer */
};

void balance_init(struct balance *balance, uint32_t stripes_count, bool is_measured);

/* Only once the second stripe has been freed. */
void balance_close(struct balance *balance);

/* Whether a review precedes this call, if it is the next. */
bool balance_is_due(const struct balance *balance, const struct call *call);

/* Whether the previous review has ended, so that the next may start. */
bool balance_may_review(const struct balance *balance);

/* Applies the previous review, and starts one with this rank's work on each stripe.  Takes the lock
 * of `second`'s thread, and sets the thread's error message. */
int balance_review(struct balance *balance, struct gradwire_group *second, const struct work *own);

/* Counts the call, and returns its shares. */
struct shares balance_next_shares(struct balance *balance, const struct call *call);

#endif
