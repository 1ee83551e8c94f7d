/* SPDX-License-Identifier: MIT */
#ifndef LIB_BOOTSTRAP_H
#define LIB_BOOTSTRAP_H

/*
 * Gives the peer layer its addresses, and explains why a group cannot form.  Each rank connects to
 * rank 0 and reports its addresses.  Rank 0 then sends them to all, together with those that it
 * sees, and relays from then on.
 */

#include "sockets.h"

enum { BOOTSTRAP_VERSION = 6 }; /* of everything that ranks send each other */

struct bootstrap {
    struct links *links;
    struct sockets *sockets; /* NULL on a rank with one I/O thread */
    bool has_rendezvous;
    uint64_t redial_ns;                    /* when to dial the rendezvous again; 0: not planned */
    bool are_all_listening;                /* otherwise the ranks may start at any time */
    bool has_reported[GRADWIRE_RANKS_MAX]; /* rank 0 has been sent the addresses of that rank */
    uint32_t reported_count;               /* on rank 0 */
    bool has_table;
    bool is_done;                                  /* every rank is connected or relayed */
    struct rdt_addr addresses[GRADWIRE_RANKS_MAX]; /* from the caller; port 0: none */
    struct contact contacts[GRADWIRE_RANKS_MAX];   /* from the table; before it, guesses */
    bool has_deadline;                             /* for the connections of rank 0 */
    uint64_t started_ns;
    /* From an address that may belong to a stranger.  It counts unless the rank connects soon. */
    struct failure refusal;
    uint32_t refused_rank;
    uint64_t refused_ns;
    char key_advice[ERROR_TEXT_MAX];    /* for a rank with a different key */
    char rejection[ERROR_TEXT_MAX / 2]; /* "" or the latest, to append to a message */
};

void bootstrap_start(struct bootstrap *bootstrap);

/* Before the start.  Behind a NAT, a rank's own address is of no use, but a different group on the
 * same socket may have a connection to it. */
void bootstrap_learn(struct bootstrap *bootstrap, struct bootstrap *other);

/* Dials what is due, and sets `is_done`. */
void bootstrap_advance(struct bootstrap *bootstrap);

/* Whether gradwire_connect has nothing left to do, also on the other I/O threads. */
bool bootstrap_is_complete(const struct bootstrap *bootstrap);

void bootstrap_on_hello(struct bootstrap *bootstrap, struct peer_link *link, const uint8_t *bytes,
                        size_t len);
void bootstrap_on_table(struct bootstrap *bootstrap, uint32_t rank, const uint8_t *bytes,
                        size_t len);
void bootstrap_on_moved(struct bootstrap *bootstrap, struct peer_link *link,
                        const struct rdt_addr *addr);

/* A connection that this rank dialled was answered with FAILURE, or has ended before its HELLO. */
void bootstrap_on_refusal(struct bootstrap *bootstrap, const struct peer *peer,
                          const struct failure *refusal);
void bootstrap_on_closed(struct bootstrap *bootstrap, struct peer *peer, enum rdt_closed reason);

/* Takes the handshakes that failed over keys.  One from a rank's known address fails the group.
 * Others may be anyone's, and only explain a later timeout. */
void bootstrap_check_rejections(struct bootstrap *bootstrap);

#endif
