/* SPDX-License-Identifier: MIT */
#ifndef LIB_LINKS_H
#define LIB_LINKS_H

/*
 * A rank's connections to the other ranks, and its outgoing messages.  Messages own their bytes, so
 * a call can complete without waiting a round trip for acknowledgements.
 */

#include "error.h"

#include <cluster/collective/buffers.h>
#include <rdt/key.h>
#include <rdt/rdt.h>

/* Sent as the rdt tag; see docs/protocol.md. */
enum link_message {
    LINK_HELLO = 1,
    LINK_TABLE,
    LINK_FAILURE,
    LINK_SIGNATURE,
    LINK_CHUNK,
    LINK_FRAGMENT
};

struct link {
    enum { LINK_NONE, LINK_DIALING, LINK_OPEN, LINK_CLOSED } state;
    struct rdt_conn conn;
    struct rdt_addr address;
    struct outgoing *head, *tail; /* not yet accepted by rdt */
};

struct links {
    uint32_t rank, size;
    struct rdt_endpoint *ep;
    uint64_t now_ns;
    struct failure failure; /* of the group */
    struct buffers buffers;
    size_t unacknowledged_len, window_len;
    uint64_t window_review_ns;
    uint32_t closed_count;
    struct link to[GRADWIRE_RANKS_MAX];
};

/* Only after the endpoint has been freed. */
void links_close(struct links *links);

void links_attach(struct links *links, uint32_t rank, struct rdt_conn conn);

/* NULL: the connection does not belong to a rank. */
struct link *links_find(struct links *links, struct rdt_conn conn);

/* Queues a message to be filled before links_flush.  NULL: no memory, and the group has failed. */
uint8_t *links_message(struct links *links, uint32_t rank, enum link_message type, size_t len);
void links_send(struct links *links, uint32_t rank, enum link_message type, const void *bytes,
                size_t len);

/* Bypasses the queue.  `conn` need not belong to a rank. */
void links_send_failure(struct links *links, struct rdt_conn conn, const struct failure *failure);

/* Passes queued messages to rdt. */
void links_flush(struct links *links);
void links_on_released(struct links *links, struct outgoing *message);

void links_size_window(struct links *links);

/* Whether the send window allows more bulk data. */
bool links_has_room(const struct links *links);

/* Each fails the group.  The first says "rank R (ADDRESS) `what`". */
void links_blame(struct links *links, uint32_t rank, int code, const char *what);
void links_on_malformed(struct links *links, uint32_t rank);
void links_on_no_memory(struct links *links);

#endif
