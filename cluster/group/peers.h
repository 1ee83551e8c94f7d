/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_GROUP_PEERS_H
#define CLUSTER_GROUP_PEERS_H

/*
 * A member's connections to the other members of its view, as a state machine without I/O.  Nodes
 * and the ranks of libgradwire both use it.
 *
 * Of two peers the one with the lower id dials all of the other's addresses first, and the other
 * does the same shortly after; dialling from both sides opens most NATs.  Both send HELLO before
 * anything else.  Messages for a peer without a connection go through the hub, which every member
 * can reach, and dialling continues in the background.
 *
 * If several connections open, the lower id measures them and retires all but the fastest.  Each
 * side sends RETIRE once its messages on that connection are acknowledged, so none is lost.
 */

#include <cluster/collective/route.h>
#include <cluster/group/candidates.h>
#include <cluster/group/deliveries.h>
#include <cluster/group/hello.h>
#include <cluster/group/trial.h>
#include <cluster/group/window.h>
#include <rdt/rdt.h>

enum {
    PEERS_MAX = 256,
    PEERS_PARTNERS_MAX = 32,
    PEERS_LINKS_MAX = 3 * PEERS_MAX + 32 /* the transport must not have more */
};

/* The type of a message.  Those below PEERS_TAG_USER must be delivered in order. */
enum peers_tag {
    PEERS_TAG_HELLO = 1,
    PEERS_TAG_READY,
    PEERS_TAG_PROBE,
    PEERS_TAG_PROBED,
    PEERS_TAG_RETIRE,
    PEERS_TAG_FAILURE, /* the user's; may also answer a HELLO */
    PEERS_TAG_FLUSH,   /* this and the next three: relay.h */
    PEERS_TAG_FLUSHED,
    PEERS_TAG_DIRECT,
    PEERS_TAG_BYE,
    PEERS_TAG_USER
};

struct peer_link {
    enum link_state {
        LINK_FREE,
        LINK_NEW,      /* awaits HELLO */
        LINK_VERIFIED, /* messages are accepted; awaits READY */
        LINK_OPEN,     /* messages are sent too */
        LINK_CLOSING
    } state;
    struct rdt_conn conn;
    struct rdt_addr addr;
    bool is_dialled, is_verified; /* with either, `id` is valid */
    uint32_t id;
    struct peer *peer;   /* NULL: unknown, or not in the view */
    uint64_t expires_ns; /* unless it opens first */
    struct trial trial;
    uint32_t unacknowledged; /* messages to the peer or forwarded to it */
    bool has_carried;        /* there has been such a message */
    bool is_nat_checked;     /* for the user: it has told the transport if there is no NAT */
    bool has_had_offer, shares_memory; /* neighbours.h */
    bool is_retiring, has_sent_retire, has_received_retire;
    /* The link that this one replaced, until it has closed.  A transport that keeps messages in
     * order holds those from PEERS_TAG_FAILURE on back while that one has any in flight. */
    struct peer_link *predecessor;
    bool
        is_lost; /* only from peers_on_closed: the peer's link has ended, or messages may be lost */
};

struct peer {
    uint32_t rank, id;
    uint64_t instance;    /* 0: unknown before its HELLO; the user may set it */
    struct rdt_addr addr; /* of its connection, or else the best guess */
    struct candidates candidates;
    struct addresses preferred; /* see peers_prefer */
    struct peer_link *link;     /* NULL: relayed */
    uint64_t changed_ns;        /* when its candidates changed, or it gained or lost its link */
    bool is_partner;            /* it is outside the view, and has no rank */
    bool has_contact;           /* which may lack a usable address */
    bool is_urgent;             /* it is dialled without delay */
    bool is_opening;            /* a link to it is verified, but not open */
    bool is_dialling;           /* a dial awaits its HELLO */
    bool is_comparing;          /* a faster link may replace the present one at any moment */
    bool has_settled;           /* it has connected, or has had its time to */
    bool has_connected;         /* a link has been open */
    bool has_relayed;           /* messages to it have gone through the hub */
    /* Only with relay.h: */
    bool has_left;     /* it is not dialled again */
    bool is_flushing;  /* FLUSH awaits its answer */
    bool is_direct;    /* it has sent DIRECT */
    bool is_dismissed; /* it has been sent BYE, or its connections are closing */

    struct peer_traffic {
        uint32_t unacknowledged;                /* messages */
        uint64_t bytes, busy_ns, busy_since_ns; /* sent; time with unacknowledged messages */
        struct deliveries delivered;    /* in this view; peers_deliveries brings it up to date */
        struct deliveries rated;        /* the part of that before the latest peers_take_rate */
        struct deliveries link_reading; /* the link's counters, as far as they are accounted for */
        /* A relayed path is two connections, so only receipts can time it.  The time of one counts
         * from the previous one, or from the end of a pause. */
        uint64_t receipt_since_ns;
        /* Acknowledgements come in bursts, so the time of bytes in flight may have been counted for
         * others.  If peers_take_rate finds any, it uses its deliveries again in the next call. */
        struct deliveries carried;
        uint64_t taken_bytes; /* this and the next: what the latest peers_take_rate has found */
        double taken_bytes_per_s;
    } traffic;
};

static inline bool peer_shares_memory(const struct peer *peer)
{
    return peer->link && peer->link->state == LINK_OPEN && peer->link->shares_memory;
}

struct peers_message {
    struct rdt_conn conn;
    uint32_t tag;
    size_t len;
    struct peer *to; /* if set, the transport owes one peers_on_released */
    bool is_relayed; /* `conn` leads to the hub */
};

/* None of the functions may call the group. */
struct peers_transport {
    /* Queues a message, and returns its body for filling.  NULL: no memory. */
    uint8_t *(*message)(void *context, const struct peers_message *message);
    /* With `flush`, first delivers what is queued.  peers_on_closed follows. */
    void (*close)(void *context, struct rdt_conn conn, bool flush);
    struct rdt_stats (*stats)(void *context, struct rdt_conn conn); /* zeroed if unknown */
    void *context;
};

/* Starts zeroed, and must not be moved. */
struct peers {
    /* Set by the user: */
    struct peers_transport transport;
    struct identity self;
    uint64_t handshake_ns; /* a connection that has not opened after this time is aborted */
    uint32_t dials_max;    /* at a time; leaves connections for the peers that dial */
    struct addresses own;
    struct rdt_conn hub; /* before the first contact that the hub has sent, as is the next */
    struct rdt_addr hub_addr;
    uint64_t now_ns; /* before every call */

    struct window window;
    uint64_t window_review_ns;
    uint64_t deadline_ns;    /* of peers_next_dial */
    uint64_t progress_ns;    /* when a handshake that the view waits for last advanced */
    uint64_t slowest_rtt_ns; /* of the handshakes of this view */
    bool is_stopped;
    uint32_t count;             /* the peers of the view, followed by the partners */
    uint32_t partners_replaced; /* ever; selects the next one to replace */
    uint32_t links_end;         /* slots from here on have never been used */
    struct peer list[PEERS_MAX];
    uint16_t index_of[ROUTE_RANKS_MAX];      /* by rank */
    struct peer_link links[PEERS_LINKS_MAX]; /* by the connection's slot */
};

/* ---------- the view ---------- */

struct peers_member {
    uint32_t rank, id;
};

/* Replaces the set of peers, which excludes this member.  Those that stay keep their connections
 * and addresses.  Pointers to peers become invalid. */
void peers_set_view(struct peers *peers, const struct peers_member *members, uint32_t count);

/* Adds a partner, which is a member outside the view, unless it is already listed.  Either way a
 * peer without a connection gets a new time to connect, which peers_set_contact starts.  A partner
 * is not dialled after that time.  It outlasts views while it is connected, but beyond
 * PEERS_PARTNERS_MAX it replaces an earlier one.  The view must leave space for that many. */
struct peer *peers_add_partner(struct peers *peers, uint32_t id);

/* Starts dialling the addresses that are new.  The first call starts the peer's time to connect. */
void peers_set_contact(struct peers *peers, struct peer *peer, struct contact contact);

/* If this member chooses the path, it keeps the connection whose IP comes first in `preferred`,
 * without measuring the others.  Addresses that are better than the one in use are dialled again.
 */
void peers_prefer(struct peers *peers, struct peer *peer, const struct addresses *preferred);

/* This member's address has changed, so peers without a connection are dialled again soon. */
void peers_redial(struct peers *peers);

/* Whether every peer of the view has connected or has had its time to connect. */
bool peers_are_settled(const struct peers *peers);

/* Whether no peer of the view needs the network for collectives. */
bool peers_all_share_memory(const struct peers *peers);

/* NULL: there is none.  Of several peers with one address, one that is being dialled is preferred.
 */
struct peer *peers_by_id(struct peers *peers, uint32_t id);
struct peer *peers_by_rank(struct peers *peers, uint32_t rank);
struct peer *peers_by_address(struct peers *peers, const struct rdt_addr *addr);
struct peer_link *peers_link(struct peers *peers, struct rdt_conn conn);

/* A connection to the peer on which its HELLO was accepted, in any state; preferably its link. */
struct peer_link *peers_verified_link(struct peers *peers, const struct peer *peer);

/* ---------- connections ---------- */

/* Runs the timers.  Call it after every input, and dial `addr`, until it returns NULL.  Each
 * dial ends in peers_on_connected or peers_on_dial_failed. */
struct peer *peers_next_dial(struct peers *peers, struct rdt_addr *addr);

/* Dials without the usual delay. */
void peers_dial_now(struct peers *peers, struct peer *peer);

/* `dialled` is NULL for an incoming connection.  The transport's handshake need not be complete. */
void peers_on_connected(struct peers *peers, struct rdt_conn conn, const struct rdt_addr *addr,
                        struct peer *dialled);

void peers_on_dial_failed(struct peers *peers, const struct rdt_addr *addr);

/* The transport has followed the peer to a new address. */
void peers_on_moved(struct peer_link *link, const struct rdt_addr *addr);

/* Unless the result is HELLO_OK, the caller must close the link, and may first send the reason. */
enum hello_result peers_on_hello(struct peers *peers, struct peer_link *link, struct hello *hello,
                                 const uint8_t *bytes, size_t len);

/* Takes any other message.  true: it is for the caller.  One that is out of order aborts the link.
 */
bool peers_on_message(struct peers *peers, struct peer_link *link, uint32_t tag);

/* Frees the link and returns what it was. */
struct peer_link peers_on_closed(struct peers *peers, struct peer_link *link);

void peers_close_link(struct peers *peers, struct peer_link *link, bool flush);
void peers_close_all(struct peers *peers, bool flush);

/* Stops dialling, and aborts present and future connections that are not verified. */
void peers_stop(struct peers *peers);

/* ---------- messages ---------- */

/* Each returns the body for filling, or NULL if there is no memory.  The first uses the peer's
 * connection if there is one, the second the hub, and the third a link in any state. */
uint8_t *peers_send(struct peers *peers, struct peer *peer, uint32_t tag, size_t len);
uint8_t *peers_send_relayed(struct peers *peers, struct peer *peer, uint32_t tag, size_t len);
uint8_t *peers_send_on(struct peers *peers, const struct peer_link *link, uint32_t tag, size_t len);

/* The hub has queued a different member's message on `link`, and later released it. */
void peers_on_forwarding(struct peer_link *link);
void peers_on_forwarded(struct peers *peers, struct rdt_conn conn);

/* A message was acknowledged or dropped.  `to` is NULL if the view has changed since it was sent,
 * or if the user will report its delivery itself. */
void peers_on_released(struct peers *peers, struct rdt_conn conn, struct peer *to, size_t len);

/* A message of this view has reached the peer by a path other than its link. */
void peers_on_delivered(const struct peers *peers, struct peer *to, size_t len);

/* Whether the window allows more bulk data. */
bool peers_has_capacity(struct peers *peers);

/* The shortest round trip to the peer, rounded up.  0: it is not known yet. */
#define PEERS_RTT_RELAYED UINT32_MAX /* there is no direct link */
uint32_t peers_rtt_us(const struct peers *peers, const struct peer *peer);

/* What has reached the peer in this view, on any path, and the time that it took. */
struct deliveries peers_deliveries(const struct peers *peers, struct peer *peer);

/* Returns this member's sending rate in bytes a second, and stores the bytes delivered.  Both
 * cover the time since the previous call or view.  Bytes in flight count in the next call. */
uint64_t peers_take_rate(struct peers *peers, uint64_t *bytes);

/* What the latest peers_take_rate would have given for only these ranks, a bit for each. */
uint64_t peers_rate_to(const struct peers *peers, uint64_t ranks, uint64_t *bytes);

#endif
