/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CREDIT_H
#define RDT_CORE_CREDIT_H

/*
 * How much a peer may begin to send: promises of pool memory.
 *
 * DESIGN: a promise cannot be taken back, so every connection owns a base that lets one message of
 * any size through, beside small ones, and borrows more from a bank that all connections share.  It
 * takes half of what is there (its own loan included), so one busy connection gets most of the
 * pool, and a later one still finds some; loans shrink towards the fair share as promises are used
 * up.  Where connections are so many that the pool does not cover their bases, nothing is lent, and
 * what finds no room has to be sent again.
 */

#include <rdt/rdt.h>

#include <stdbool.h>
#include <stdint.h>

struct credit;

enum {
    /* Beside a message of any size there is room for some small ones: it need not wait until none
     * of them is under way, nor leave them without any. */
    CREDIT_SMALL = 4 * RDT_SMALL_MAX,
};

struct credit_bank {
    uint64_t left;
    bool is_short;                  /* the bases of all are more than the pool */
    const struct credit *last_room; /* then: who may fill the last of it, see inbox_landing.c */
};

struct credit {
    uint64_t limit;    /* absolute: cost of all messages the peer may have begun */
    uint64_t begun;    /* cost of those it has */
    uint64_t returned; /* cost of those that hold no pool memory any more */
    uint64_t base;
    uint64_t loan;
};

void credit_init(struct credit *credit, struct credit_bank *bank, uint64_t base);
void credit_fini(struct credit *credit, struct credit_bank *bank);

/* A message that had cost so much needs no pool memory now. */
void credit_return(struct credit *credit, struct credit_bank *bank, uint64_t cost);

/* Cost that may be outstanding. */
static inline uint64_t credit_window(const struct credit *credit)
{
    return credit->base + credit->loan;
}

#endif
