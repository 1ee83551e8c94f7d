/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_SENDER_H
#define RDT_TOOLS_TUNNEL_SENDER_H

/*
 * The outgoing frames of one librdt connection.  It owns a copy of each until librdt releases it.
 *
 * DESIGN: data waits in its TCP socket, not here.  About one congestion window of unsent bulk data
 * is enough to keep the link busy, and a stream that begins later waits for no more than that.
 * The interactive channel overtakes bulk data, so it is limited too, or many short requests would
 * starve the long ones.
 */

#include "frame.h"
#include "greeting.h"

#include <rdt/rdt.h>

struct outgoing;

struct sender_channel {
    struct outgoing *head; /* frames for which librdt had no capacity */
    struct outgoing *tail;
    uint64_t unacked_bytes; /* including those */
};

/* Set the first two fields, and zero the others. */
struct sender {
    struct rdt_endpoint *ep;
    struct rdt_conn conn;
    struct sender_channel channels[TUNNEL_CHANNEL_COUNT];
    uint64_t submitted_bytes; /* since the connection began */
    struct rdt_stats stats;   /* at the last sender_update */
    uint64_t now_ns;          /* likewise */
    uint64_t queued_ns;       /* when the last frame was queued; 0: none was */
    const char *failure;      /* NULL, or why a frame was dropped; the connection must then end */
};

/* Call it after RDT_EV_CLOSED. */
void sender_close(struct sender *s);

/* Reads the state of the connection, and submits the frames that have waited. */
void sender_update(struct sender *s, uint64_t now_ns);

/* Whether a DATA frame should be queued on this channel now. */
bool sender_has_capacity(const struct sender *s, enum tunnel_channel channel);

/* Queues a copy of the frame.  Unless `unacked_bytes` is NULL, it counts the frame until that is
 * released, and must live for as long. */
void sender_queue(struct sender *s, enum tunnel_channel channel, const struct tunnel_frame *frame,
                  uint64_t *unacked_bytes);

void sender_greet(struct sender *s, const struct greeting *greeting);

/* Takes the `user` of an RDT_EV_RELEASED. */
void sender_on_released(struct sender *s, struct outgoing *frame);

#endif
