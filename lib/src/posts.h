/* SPDX-License-Identifier: MIT */
#ifndef LIB_POSTS_H
#define LIB_POSTS_H

/*
 * Receives chunks without rdt's pool.  Each verified connection has one posted receive for its next
 * chunk, which asks for segments: rdt verifies a packet and reports its payload, and the engine
 * copies or adds that to the caller's vector.  The first segment renews the post.
 *
 * DESIGN: rdt never has a pointer into the caller's output, so a call that fails has nothing to
 * revoke there.  Buffers posted for each chunk would have to be, and could not add.  Relayed
 * chunks, and those that arrive whole while no post is outstanding, still come through the pool.
 */

#include "sequencer.h"

/* Starts zeroed, apart from `sequencer`.  Its memory is freed by links_close. */
struct posts {
    struct sequencer *sequencer;
    struct connection_posts {
        struct chunk_post *next;    /* no message has begun to use it; may be NULL */
        struct chunk_post *begun;   /* a list */
    } connections[PEERS_LINKS_MAX]; /* by the connection's slot */
};

/* Posts for the connection's next chunk, if that is possible and has not been done. */
void posts_renew(struct posts *posts, const struct peer_link *link);

void posts_on_segment(struct posts *posts, const struct peer_link *link,
                      const struct rdt_event *event);

/* Takes an RDT_EV_MESSAGE that is not pooled, or an RDT_EV_CANCELLED. */
void posts_on_end(struct posts *posts, const struct peer_link *link, const struct rdt_event *event);
void posts_on_closed(struct posts *posts, struct rdt_conn conn);

#endif
