/* SPDX-License-Identifier: MIT */
#ifndef LIB_BOOTSTRAP_H
#define LIB_BOOTSTRAP_H

/*
 * Gives the peer layer its addresses, and explains why a group cannot form.  Once rank 0 is
 * connected to all ranks, it sends them the addresses that it sees, and relays from then on.
 */

#include "links.h"

enum { BOOTSTRAP_VERSION = 2 }; /* of everything that ranks send each other */

struct bootstrap {
    struct links *links;
    bool has_rendezvous;
    bool is_done;                                  /* every rank is connected or relayed */
    struct rdt_addr addresses[GRADWIRE_RANKS_MAX]; /* from the caller; port 0: none */
    char rejection[ERROR_TEXT_MAX / 2];            /* "" or the latest, to append to a message */
};

void bootstrap_start(struct bootstrap *bootstrap);

/* Dials what is due, and sets `is_done`. */
void bootstrap_advance(struct bootstrap *bootstrap);

void bootstrap_on_hello(struct bootstrap *bootstrap, struct peer_link *link, const uint8_t *bytes,
                        size_t len);
void bootstrap_on_table(struct bootstrap *bootstrap, uint32_t rank, const uint8_t *bytes,
                        size_t len);

/* Whether a refusal of this dial fails the group.  Dialling from the other side is only a second
 * try, at an address that is often a guess. */
bool bootstrap_is_first_dial(const struct bootstrap *bootstrap, uint32_t from, uint32_t to);

/* A connection that this rank dialled has ended before its HELLO. */
void bootstrap_on_closed(struct bootstrap *bootstrap, struct peer *peer, enum rdt_closed reason);

/* Takes the handshakes that failed over keys.  One from a rank's known address fails the group.
 * Others may be anyone's, and only explain a later timeout. */
void bootstrap_check_rejections(struct bootstrap *bootstrap);

#endif
