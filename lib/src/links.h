/* SPDX-License-Identifier: MIT */
#ifndef LIB_LINKS_H
#define LIB_LINKS_H

/*
 * Runs the peer layer (cluster/group) on an rdt endpoint, with rank 0 as its hub.  A call can
 * complete without waiting a round trip for acknowledgements: messages own their bytes, or borrow
 * them from the call and copy them if it ends first.
 */

#include "error.h"

#include <cluster/collective/buffers.h>
#include <cluster/group/neighbours.h>
#include <cluster/group/relay.h>

enum {
    LINK_TABLE = PEERS_TAG_USER,
    LINK_SIGNATURE,
    LINK_CHUNK,
    LINK_FRAGMENT,
    LINK_RECEIPT,
    LINK_EXITED,
    LINK_SOCKETS,
    LINK_GROWTH,
    LINK_ROUND_TRIPS,
    LINK_LAYOUT,
    LINK_MEMORY
};

enum { CHANNEL_CONTROL = 0, CHANNEL_COLLECTIVE = 1, CHANNEL_FRAGMENT = 2, CHANNEL_RELAY = 3 };

/* The contents of an rdt tag; see docs/protocol.md. */
struct link_header {
    uint16_t tag;
    uint16_t is_relayed, from, to; /* zero on the direct path */
};

struct links {
    uint32_t rank, size;
    struct rdt_endpoint *ep; /* NULL before the first step */
    struct failure failure;  /* of the group */
    struct buffers buffers;
    struct peers peers;
    struct relay relay;
    struct neighbours neighbours;
    size_t shared_len; /* of the latest links_message if it is in shared memory; otherwise 0 */
    struct outgoing *borrowers;
    bool has_exited[GRADWIRE_RANKS_MAX]; /* ranks that have left without closing the group */
    bool must_flush; /* a call has completed unconfirmed, so closing waits for acknowledgements */
    /* The latest progress of collectives, and of messages to and from each rank. */
    uint64_t chunk_ns, fragment_sent_ns[GRADWIRE_RANKS_MAX],
        fragment_received_ns[GRADWIRE_RANKS_MAX];
    struct link_queue {
        struct outgoing *head, *tail; /* not yet accepted by rdt */
        uint32_t unreleased;          /* queued or unacknowledged, apart from RETIRE */
    } queues[PEERS_LINKS_MAX];        /* by the connection's slot */
};

uint32_t links_connections_max(uint32_t size);

/* `links` is zeroed. */
void links_open(struct links *links, const struct identity *self, uint64_t handshake_ns);

/* Only once the endpoint holds none of its messages. */
void links_close(struct links *links);

/* NULL for this rank. */
struct peer *links_peer(struct links *links, uint32_t rank);
bool links_has_left(struct links *links, uint32_t rank);

/* The shortest round trip on the rank's direct connection.  0: unknown. */
uint64_t links_rtt_ns(struct links *links, uint32_t rank);

/* Whether the rank's connection has carried nothing for several keep-alives. */
bool links_is_silent(struct links *links, uint32_t rank);

/* On rank 0: tells the others that a rank's process has ended, after all that it relays from it. */
void links_announce_exit(struct links *links, uint32_t rank);

struct link_header links_header(const struct rdt_event *event);

/* Queues a message to be filled before links_flush.  NULL: no memory, and the group has failed. */
uint8_t *links_message(struct links *links, uint32_t rank, uint32_t tag, size_t len);
void links_send(struct links *links, uint32_t rank, uint32_t tag, const void *bytes, size_t len);
void links_send_failure(struct links *links, const struct peer_link *link,
                        const struct failure *failure);

/* Whether messages with this tag may arrive in any order, and so go through shared memory. */
bool links_may_share(uint32_t tag);

/* In place of filling the latest message beyond `head_len`.  `sequence` numbers the collective. */
void links_borrow(struct links *links, uint8_t *bytes, size_t head_len, const void *values,
                  uint64_t sequence);

/* Copies what messages still borrow from the collectives before `end`.  Cannot fail. */
void links_return_borrowed(struct links *links, uint64_t end);

/* Sends a received message on without copying it.  It is released once it has been acknowledged,
 * so rdt's flow control slows its sender to the receiver's rate.  false: it was not taken. */
bool links_forward(struct links *links, struct peer_link *link, const struct rdt_event *event);

/* Passes queued messages to rdt. */
void links_flush(struct links *links);
void links_on_released(struct links *links, struct outgoing *message);

/* Whether the send window allows more bulk data. */
bool links_has_capacity(struct links *links);

/* Each fails the group.  The first says "rank R (ADDRESS) `what`". */
void links_blame(struct links *links, uint32_t rank, int code, const char *what);
void links_blame_departure(struct links *links, uint32_t rank);
void links_on_malformed(struct links *links, uint32_t rank);
void links_on_no_memory(struct links *links);

#endif
