/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_GROUP_NEIGHBOURS_H
#define CLUSTER_GROUP_NEIGHBOURS_H

/*
 * A *neighbour* is a peer with which this member shares memory (shared_queues.h).  This is the
 * state machine that agrees on that memory and passes messages through it, without I/O.
 *
 * DESIGN: the memory belongs to a link.  It is offered only on an open link, whose handshake has
 * proved the key, and it is released when that link closes.  The link keeps running, so a dead or
 * frozen neighbour is noticed like any other peer.
 *
 * Only messages that may arrive in any order take this path.  So a message simply goes over the
 * link if the queue is full, or if the memory is not agreed yet or was declined.  No message ever
 * waits for the queue, and only the two ends of a link need to agree.
 *
 * The user takes all queued messages before it handles a link's end, or a message that announces
 * one.  Nothing that a peer has sent before it left or died is then lost.
 */

#include <cluster/collective/shared_queues.h>
#include <cluster/group/peers.h>

enum { NEIGHBOURS_MAX = 64, NEIGHBOUR_TOKEN_LEN = 16 };

/* What the operating system provides for one neighbour. */
struct attachment {
    uint8_t name[NEIGHBOUR_TOKEN_LEN];   /* of the local socket; other users can see it */
    uint8_t secret[NEIGHBOUR_TOKEN_LEN]; /* only the link's two ends know it */
    size_t memory_len;
    void *memory;
    int own_wake_fd;          /* borrowed */
    int socket, peer_wake_fd; /* -1: none */
};

/* The lower id listens and accepts, and the other connects and finishes, in turn.  None of them
 * waits.  After false, or at the end, `close` releases whatever the attachment holds. */
struct attachment_system {
    bool (*listen)(struct attachment *attachment);  /* draws the name and the secret */
    bool (*connect)(struct attachment *attachment); /* this and the next set `memory` */
    bool (*accept)(struct attachment *attachment);
    bool (*finish)(struct attachment *attachment);
    void (*wake)(const struct attachment *attachment);
    void (*close)(struct attachment *attachment);
};

/* Each is a message of the handshake, and the state of the side that awaits it. */
enum neighbour_stage {
    NEIGHBOUR_DECLINED,
    NEIGHBOUR_OFFERED,
    NEIGHBOUR_CONNECTED,
    NEIGHBOUR_ACCEPTED,
    NEIGHBOUR_FINISHED,
    NEIGHBOUR_OPEN /* only a state */
};

struct neighbour {
    struct peer_link *link;
    enum neighbour_stage awaited;
    struct attachment attachment;
    uint32_t queue_len;
    struct shared_queues queues; /* zeroed until it may be read */
    uint64_t burst_len;          /* added since this member last had read all of its queues */
    bool is_blocking;            /* bulk data has had to wait for it */
    uint64_t timed, timed_ns;    /* the position up to which deliveries are counted, and its time */
};

/* Starts zeroed. */
struct neighbours {
    /* Set by the user: */
    struct peers *peers;
    uint32_t tag;                           /* of the handshake; must be delivered in order */
    const struct attachment_system *system; /* NULL: it offers nothing, and declines all offers */
    int wake_fd;                            /* a write to it makes this member step */
    bool is_idle; /* it awaits no message, and is woken only if a sender would have to wait */

    uint64_t sent_len; /* of all messages so far */
    bool is_reading;   /* neighbours_next has not returned false yet */
    uint32_t cursor;   /* selects the queue to read next */
    uint32_t count;
    struct neighbour list[NEIGHBOURS_MAX];
};

void neighbours_close(struct neighbours *neighbours);

/* ---------- the handshake ---------- */

/* Sends the offers that are due. */
void neighbours_offer(struct neighbours *neighbours);

/* Takes a message with `tag`.  false: it is malformed. */
bool neighbours_on_message(struct neighbours *neighbours, struct peer_link *link,
                           const uint8_t *bytes, size_t len);

/* Call it before peers_on_closed. */
void neighbours_on_closed(struct neighbours *neighbours, const struct peer_link *link);

/* ---------- messages ---------- */

/* Returns the bytes to be filled before the next neighbours_flush or neighbours_next.  NULL: the
 * caller must send the message over the network. */
uint8_t *neighbours_send(struct neighbours *neighbours, struct peer *peer,
                         struct shared_header header);
void neighbours_flush(struct neighbours *neighbours);

/* Whether every neighbour's queue allows more bulk data.  If not, a step follows when it does. */
bool neighbours_have_capacity(struct neighbours *neighbours);

struct neighbour_message {
    struct peer_link *link;
    struct shared_header header;
    const uint8_t *bytes; /* valid until the next call; NULL: the queue is malformed, and closed */
};

/* Call it until it returns false.  It yields the messages that were there at the first of those
 * calls, so a fast sender cannot keep the member from its other work.  It flushes each time. */
bool neighbours_next(struct neighbours *neighbours, struct neighbour_message *out);

/* Flushes, and asks to be woken.  The member may then sleep while neighbours_are_due is false. */
void neighbours_end_step(struct neighbours *neighbours);
bool neighbours_are_due(const struct neighbours *neighbours);

#endif
