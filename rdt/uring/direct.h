/* SPDX-License-Identifier: MIT */
#ifndef RDT_URING_DIRECT_H
#define RDT_URING_DIRECT_H

/*
 * Sends and receives on a driver's socket with plain system calls, from a thread other than the
 * loop's.  That saves a small message the wake-up of the loop, which costs more than the message.
 *
 * DESIGN: only the loop's thread may use the port, so these calls go past it.  They handle success
 * alone.  In any other case they return false, and the caller wakes the loop, which deals with it.
 * They borrow the sender's next buffer.  loop_direct says when they may be used.
 */

#include "sender.h"

struct direct {
    struct udp_socket *socket;
    const struct sender *sender;
    int wake_fd;
    struct rdt_train unsent; /* in the sender's next buffer, for the loop to send; len 0: none */
};

/* Sends the endpoint's output.  false: some is left. */
bool direct_send(struct direct *d, struct rdt_endpoint *ep, uint64_t now_ns);

/* Waits until the socket has input, the driver is woken, or a signal or timeout_ns has come.  It
 * clears no wake and needs no lock.  Without `wants_input` it ignores the socket.  true: woken. */
bool direct_wait(const struct direct *d, bool wants_input, uint64_t timeout_ns);

/* Passes one GRO batch to an endpoint that posts no buffer with `segments`.  The loop must not be
 * in rdt_uring_wait.  false: there was none. */
bool direct_receive(struct direct *d, struct rdt_endpoint *ep, uint64_t now_ns);

#endif
