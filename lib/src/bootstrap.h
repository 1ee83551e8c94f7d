/* SPDX-License-Identifier: MIT */
#ifndef LIB_BOOTSTRAP_H
#define LIB_BOOTSTRAP_H

/*
 * Connects every pair of ranks.  The lower rank dials, so the address of rank 0, which is often a
 * guess, is not needed.  With a rendezvous, all ranks first dial rank 0, which then sends them the
 * addresses that it sees.
 */

#include "links.h"

struct bootstrap {
    struct links *links;
    bool has_rendezvous;                /* its address is that of the link to rank 0 */
    uint32_t open_count;                /* links that have completed their HELLO */
    char rejection[ERROR_TEXT_MAX / 2]; /* "" or the latest, to append to a message */
};

/* Without a rendezvous, the links to the higher ranks must have their addresses. */
void bootstrap_start(struct bootstrap *bootstrap);

/* `link` is NULL for a connection that does not belong to a rank yet. */
void bootstrap_on_hello(struct bootstrap *bootstrap, struct link *link,
                        const struct rdt_event *event);
void bootstrap_on_table(struct bootstrap *bootstrap, uint32_t rank, const uint8_t *bytes,
                        size_t len);

/* A connection that this rank dialed has ended before its HELLO. */
void bootstrap_on_closed(struct bootstrap *bootstrap, uint32_t rank, enum rdt_closed reason);

/* Takes the handshakes that failed over keys.  One from a rank's known address fails the group.
 * Others may be anyone's, and only explain a later timeout. */
void bootstrap_check_rejections(struct bootstrap *bootstrap);

bool bootstrap_is_done(const struct bootstrap *bootstrap);

#endif
