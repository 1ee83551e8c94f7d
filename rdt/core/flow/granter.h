/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_GRANTER_H
#define RDT_CORE_GRANTER_H

/*
 * Who may have how much under way to this endpoint, so that many who send at once do not overflow
 * the one buffer that the socket has for all of them.
 *
 * DESIGN: every connection has a share: the bytes that its peer may have in flight.  The shares add
 * up to no more than half of the receive buffer, since the kernel charges about twice the payload.
 * Everybody has a little, enough to send a small message at once and to say that it has more; a few
 * who said so are served at a time, with a part that is worth a train, and in turns: after
 * GRANTER_TURN bytes, or GRANTER_TURN_NS, the one that waits longest is next.  The others go on
 * with the little for GRANTER_PATIENCE bytes, so that who is soon done need not wait, and then have
 * nothing: many who send a packet each cost the receiver more than a few who send trains.  So
 * nobody starves - a packet now and then passes in any share - and the share of who is done, is
 * silent or has died is given to others.  A share is a bound on what is in flight, not a count of
 * bytes that may be sent in all: what is lost, cancelled, refused or sent again needs no accounts,
 * and a grant that is lost delays but never blocks.  A share that was lowered counts as it was
 * until the peer is known to have heard, or has had the time to and said nothing: it may be gone.
 *
 * Where the buffer is large, a peer that rests keeps enough for a message of some packets.  With
 * only the base, each such message would wait a round trip for a share, and take that from the
 * peer that sends next.  An all-reduce along a tree would pay for this at every hop.
 *
 * The base shares of many idle connections could use up that limit.  So those that are served
 * always get half of it, even if the sum then exceeds it.
 *
 * What a long path holds is not in the buffer: who is alone on one has no bound - from the start
 * when asking for it would take GRANTER_PAUSE_NS - and beside others as much more as arrives in
 * some round trips.  A peer keeps that addition while it rests.  Nobody gets it while all together
 * send faster than a gigabit link, and so fast that a pause of the program of GRANTER_PAUSE_NS
 * would fill the buffer: on a busy machine all round trips are long.
 *
 * A pause of the program overflows the buffer wherever the bound is lifted.  So a path counts as
 * long only from GRANTER_PAUSE_NS on, or where the budget would not carry a gigabit link.
 *
 * A turn is long: of 32 messages of 1 MiB that come at once all are there after 38 ms with any
 * length, but on average after 24 ms with turns of 1 MiB, 35 with 256 KiB and 37 with 64 KiB
 * (tests/rdt/test_case_incast.c).  Road not taken: serving the shortest message first.  It needs
 * the sizes of what others have queued; with the little for a while, what is short is done before
 * its turn comes anyway.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "../util/chain.h"

#define GRANTER_ALL UINT32_MAX /* a share without bound */

enum {
    GRANTER_BASE = 2048,      /* everybody's share */
    GRANTER_FIRST = 65536,    /* that of a new connection at most */
    GRANTER_KEPT = 16384,     /* beyond the base, by one that rests; more overflows slow links */
    GRANTER_PART = 131072,    /* what is given to those who are served, where there is enough */
    GRANTER_PART_MIN = 16384, /* else so much, */
    GRANTER_SERVED = 2,       /* to so many */
    GRANTER_TURN = 1 << 20,   /* bytes, then others have their turn, */
    GRANTER_TURN_NS = 100 * 1000 * 1000,  /* or when so much time has passed */
    GRANTER_PATIENCE = 4096,              /* of one that waits, until it gets nothing more */
    GRANTER_SILENCE_NS = 2 * 1000 * 1000, /* so long, and some round trips, nothing comes */
    GRANTER_SILENCE_RTTS = 4,
    GRANTER_RTT_MAX = 250 * 1000 * 1000, /* longer ones count as this: a peer chooses its own */
    GRANTER_CHECK_NS = 1000 * 1000,
    GRANTER_FAR_NS = 200 * 1000,     /* a shorter round trip is never a long path */
    GRANTER_NEAR_BYTES_PER_US = 200, /* 1.6 Gbit/s, which leaves gigabit a margin */
    GRANTER_PAUSE_NS = 2 * 1000 * 1000,
    GRANTER_FADE = 64, /* so many of them until the most is forgotten, or most of it */
    GRANTER_GAIN = 4,  /* times what arrives in a round trip may be under way on a far path */
};

enum grantee_state {
    GRANTEE_NONE,    /* no connection */
    GRANTEE_POOR,    /* wants nothing, has the little that everybody has */
    GRANTEE_RESTING, /* wants nothing, has more */
    GRANTEE_WAITING, /* wants more */
    GRANTEE_SERVED,
};

struct grantee {
    struct chain_link place;   /* in the chain of its state */
    struct chain_link changed; /* in the chain of those whose peers are to be told */
    struct chain_link fading;  /* in the chain of those who hold more than their share */
    uint64_t lowered_ns;       /* the share was, and counts as it was */
    uint64_t since_ns;         /* the round trip that is being counted began */
    uint64_t moved_ns;         /* something came */
    uint64_t served_ns;        /* its turn began */
    uint64_t rtt_ns;           /* 0: unknown */
    uint64_t arrived;          /* in this round trip */
    uint64_t most;             /* in one round trip, of late */
    uint64_t turn;             /* since it is served, or waits */
    uint32_t share;
    uint32_t extra; /* beside the share: held by the path, not by the buffer */
    uint32_t held;  /* the largest share that its peer may still go by */
    uint8_t state;  /* an enum grantee_state */
    bool is_changed;
    bool is_fading;
    bool is_open; /* its peer can send; until then its share is only spoken for */
};

struct granter {
    struct grantee *grantees; /* borrowed; by the slot of the connection */
    struct chain resting;
    struct chain waiting;
    struct chain served;
    struct chain changed;
    struct chain fading;
    uint64_t budget; /* bytes in flight, all together; UINT64_MAX: no bound */
    uint64_t held;   /* by all that are open */
    uint64_t spoken; /* for by those that are not */
    uint64_t now_ns;
    uint64_t tick_ns;
    uint64_t tick_bytes; /* of all, in this GRANTER_PAUSE_NS */
    uint64_t tick_most;  /* in one, of late */
    uint64_t check_ns;
    uint32_t count; /* open ones */
    uint32_t waiting_count;
    uint32_t emptied_count; /* of those who wait, when it was last planned */
    uint32_t served_count;
    bool is_stale; /* granter_plan has work */
};

/* `receive_buffer`: what the kernel lets the socket hold, by its own count; UINT64_MAX: whatever
 * comes.  `grantees` is one for each slot. */
void granter_init(struct granter *g, struct grantee *grantees, uint32_t slots,
                  uint64_t receive_buffer);

/* A connection begins, is open - whoever forges an address gets so far, and takes nothing - and
 * ends, whether or not it was open. */
void granter_add(struct granter *g, uint32_t slot);
void granter_open(struct granter *g, uint32_t slot);
void granter_remove(struct granter *g, uint32_t slot);

/* What its peer is to be told. */
uint32_t granter_share(const struct granter *g, uint32_t slot);

/* Whether that share relies on a long path to hold a part of it. */
bool granter_exceeds_buffer(const struct granter *g, uint32_t slot);

/* So much came; `rtt_ns` is the shortest round trip, 0: unknown. */
void granter_moved(struct granter *g, uint32_t slot, uint64_t bytes, uint64_t rtt_ns,
                   uint64_t now_ns);

/* The peer has said whether its share is what keeps it from sending. */
void granter_want(struct granter *g, uint32_t slot, bool more);

/* The peer goes by this value now, and by no larger one. */
void granter_known(struct granter *g, uint32_t slot, uint32_t share);

/* Decides anew, if there is reason to. */
void granter_plan(struct granter *g, uint64_t now_ns);

/* When there is reason to although nothing comes: somebody could use the share of one that is
 * silent.  UINT64_MAX: never.  Not to be told of the time before what has come is known. */
uint64_t granter_deadline(const struct granter *g);
void granter_on_timeout(struct granter *g, uint64_t now_ns);

/* One whose share has changed and whose peer is to be told at once; false: nobody. */
bool granter_next_changed(struct granter *g, uint32_t *slot);

#endif
