/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_PEERS_H
#define NODE_TRAIN_PEERS_H

/*
 * A node's connections to other nodes.  Of two peers the one with the lower id dials first, and the
 * other shortly after if that has not worked; dialling from both sides opens most NATs.  Both name
 * themselves before anything else.  Chunks for a peer without a connection go through the
 * coordinator, and dialling continues in the background.
 */

#include <cluster/proto/training.h>
#include <node/uplink.h>

enum { PEERS_LINKS_MAX = 2 * ROUTE_FULL_MAX + 32 }; /* a node's connections, of all kinds */

/* With this many chunks in flight senders wait, which bounds the memory for their copies. */
enum { PEERS_UNACKNOWLEDGED_MAX = 256 };

struct peer_link {
    enum {
        LINK_FREE,
        LINK_NEW,      /* awaits PEER_HELLO */
        LINK_VERIFIED, /* chunks are accepted; awaits PEER_READY */
        LINK_OPEN,     /* chunks are sent too */
        LINK_CLOSING
    } state;
    struct rdt_conn conn;
    bool incoming;
    uint32_t id;
    uint64_t expires_ns; /* unless it opens first */
};

struct peer {
    struct view_peer of;
    struct peer_link *link; /* NULL: relayed */
    uint64_t dial_ns;       /* of the next attempt */
    uint64_t settled_ns;    /* a new view waits for the connection until then */
    uint32_t attempts;
    uint32_t unacknowledged;                /* chunks */
    uint64_t bytes, busy_ns, busy_since_ns; /* sent; time with unacknowledged chunks */
};

struct peers {
    struct uplink *uplink;
    struct peer_link links[PEERS_LINKS_MAX]; /* by the connection's slot */
    struct peer list[ROUTE_FULL_MAX];
    uint32_t count;
    uint32_t unacknowledged; /* chunks, of earlier views too */
    uint64_t deadline_ns;    /* of peers_on_time */
};

/* Replaces the set of peers.  Existing connections to them are kept. */
void peers_set_view(struct peers *peers, const struct view *view);

/* Whether every peer is connected or has had its time to connect. */
bool peers_are_settled(const struct peers *peers);

void peers_close_all(struct peers *peers);
void peers_on_time(struct peers *peers);

/* Takes an input of any connection but the coordinator's.  true: it is a verified peer's CHUNK. */
bool peers_on_input(struct peers *peers, const struct input *input);

/* Sends a CHUNK, and returns its body for filling, or NULL. */
uint8_t *peers_send(struct peers *peers, uint32_t rank, enum chunk_format format, size_t len);

/* The `message` function of a collective, with a struct peers as its context. */
uint8_t *peers_message(void *context, uint32_t rank, size_t len);
void peers_on_released(struct peers *peers, const struct input *input);

/* Fills in the links and the sending rate since the last call. */
void peers_report(struct peers *peers, struct status *status);

#endif
