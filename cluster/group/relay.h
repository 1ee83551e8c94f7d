/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_GROUP_RELAY_H
#define CLUSTER_GROUP_RELAY_H

/*
 * DESIGN: what a group needs when its hub is one of its members, messages may be ordered, and
 * members leave in good order.  The transport delivers all relayed messages in order, on both hops.
 *
 *  - When a relayed peer gets a connection, FLUSH follows the relayed messages, and ordered
 *    messages wait for the peer's FLUSHED.  They therefore never overtake each other.
 *  - A member leaves by closing its connections once they have delivered everything.  Without a
 *    connection it sends BYE through the hub.  Either way, the peer has all its messages by then.
 *  - A member that needs no relay sends DIRECT to the hub.  A hub that leaves keeps forwarding
 *    until all members have sent that or have left, and meanwhile sends them BYE.
 */

#include <cluster/group/peers.h>

/* Starts zeroed, apart from the first two. */
struct relay {
    struct peers *peers;
    struct peer *hub; /* NULL: this member */
    uint32_t left_count;
    bool is_direct; /* it no longer needs the hub */
    bool is_leaving;
};

/* For a relayed message between two ranks that arrived on `link`.  On the hub, the first returns
 * the link to forward it on; elsewhere, the second returns its sender.  NULL: drop it. */
struct peer_link *relay_next_hop(struct relay *relay, const struct peer_link *link, uint32_t from,
                                 uint32_t to);
struct peer *relay_sender(struct relay *relay, const struct peer_link *link, uint32_t from,
                          uint32_t to);

/* Takes FLUSH, FLUSHED, DIRECT or BYE.  false: it is a different message, or out of order. */
bool relay_on_message(struct relay *relay, struct peer *peer, uint32_t tag);

/* Takes the result of peers_on_closed.  true: messages from or through that peer may be lost. */
bool relay_on_closed(struct relay *relay, const struct peer_link *closed, enum rdt_closed reason);

/* Whether an ordered message may be sent now. */
bool relay_is_in_order(const struct peer *peer);

/* Call it after every batch of inputs. */
void relay_advance(struct relay *relay);

/* Each starts to leave, and may be repeated.  The second is for a group that has failed: it
 * delivers what is queued, but waits for no peer. */
void relay_leave(struct relay *relay);
void relay_abandon(struct relay *relay);

/* Whether it is leaving and no peer's connection remains. */
bool relay_has_left(const struct relay *relay);

#endif
