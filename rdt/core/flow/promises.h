/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_PROMISES_H
#define RDT_CORE_PROMISES_H

/*
 * Places that a receiver has for messages which have not begun: their sender need not wait for a
 * grant, which is a round trip.  Both sides keep a few: who receives those that he has to tell, who
 * sends those that he was told.
 *
 * DESIGN: a promise is told in a few ACK blocks and never repeated after that: the message of one
 * that was lost waits for its grant.  A number, which rises, keeps what comes twice from being
 * promised twice.  Nothing breaks where it is not kept: what finds no place is dropped, and the
 * sender hears how much there is room for.
 */
#include "../wire/ack.h"

enum {
    PROMISES_MAX = 8,
    PROMISE_COPIES = 3, /* ACK blocks that tell of it */
};

struct promise {
    uint32_t name;   /* what the wire has of the tag */
    uint32_t upto;   /* bytes that the message may have */
    uint16_t number; /* from when it is told first */
    uint8_t channel;
    uint8_t copies; /* receiver: left to send */
};

struct promises {
    struct promise *at; /* PROMISES_MAX, borrowed; oldest first.  Not written before the first */
    uint16_t count;
    uint16_t next; /* number */
};

/* The oldest makes room. */
void promises_add(struct promises *promises, unsigned channel, uint64_t tag, size_t cap);

/* Takes the one for a message of this length out, if there is one. */
bool promises_take(struct promises *promises, unsigned channel, uint64_t tag, uint32_t len);

/* Puts those that were not told often enough into an ACK block of at most `most` grants. */
void promises_tell(struct promises *promises, struct ack *ack, size_t most);

/* One of an ACK block. */
void promises_hear(struct promises *promises, const struct ack_grant *grant);

#endif
