/* SPDX-License-Identifier: MIT */
#ifndef RDT_URING_RECEIVER_H
#define RDT_URING_RECEIVER_H

/*
 * Received trains: completions of the receive wait in a queue that is as long as there are receive
 * buffers, and come apart into datagrams.  A buffer goes back to the port when its last datagram
 * has been looked at.
 *
 * The kernel fills every buffer that it has.  To bound a batch in bytes, buffers are withheld while
 * the trains are long, and given back when they become short.
 */

#include "port.h"
#include "socket.h"

struct received; /* a completion in the queue */

/* The completion whose datagrams are being given out. */
struct open_train {
    struct rdt_arrival rest; /* bytes and len: what is left */
    size_t segment_len;
    uint32_t buffer;
    bool held; /* the buffer is ours */
};

struct receiver_stats {
    uint64_t completions;
    uint64_t datagrams;
    uint64_t truncated;
    uint64_t rearmed;
    uint64_t out_of_buffers;
    uint64_t errors;
};

struct receiver {
    struct port *port;
    const struct udp_socket *socket;
    bool armed;  /* the receive goes on */
    bool paused; /* it ended with an error: the next wait does not start it again */
    struct received *queue;
    uint32_t head;
    uint32_t count;
    struct open_train train;
    uint64_t batch_bytes; /* 0: no bound; may be set after opening */
    uint32_t mean_len;    /* of recent trains */
    uint32_t *withheld;   /* a stack */
    uint32_t withheld_count;
    int fault; /* errno that ended the receive for good */
    struct receiver_stats stats;
};

/* The socket is borrowed and may be opened later; `port` is set before the receive is started.
 * RDT_ENOMEM. */
int receiver_open(struct receiver *r, const struct udp_socket *socket, uint32_t buffers);
void receiver_close(struct receiver *r);

/* Starts the receive if it is not going on and there is a buffer for it. */
void receiver_arm(struct receiver *r);

void receiver_on_received(struct receiver *r, const struct port_done *done);

/* Removes whole datagrams from the front of train.rest.  Their bytes are good until the buffer is
 * given back. */
void receiver_consume(struct receiver *r, size_t len);

/* Opens the oldest train of the queue.  false: none.  Closes the train that was open. */
bool receiver_next_train(struct receiver *r);

/* Gives the open train's buffer back if all of it has been given out. */
void receiver_release(struct receiver *r);

bool receiver_is_empty(const struct receiver *r);

#endif
