/* SPDX-License-Identifier: MIT */
#ifndef RDT_URING_LOOP_H
#define RDT_URING_LOOP_H

/* rdt_uring_turn in two halves.  The rdt_uring_wait between them does not use the endpoint. */

#include <rdt/uring.h>
#include <time.h>

enum tcp_mode { TCP_MODE_OFF, TCP_MODE_DIAL, TCP_MODE_LISTEN };

enum sharing_role { SHARING_NONE, SHARING_PRIMARY, SHARING_SECONDARY, SHARING_TO_PRIMARY };

/* What the calls of rdt/tcp.h and rdt/sharing.h add to a driver's configuration. */
struct loop_mode {
    enum tcp_mode tcp;
    enum sharing_role sharing;
    int sharing_fd; /* of a primary or secondary driver */
};

/* rdt_uring_open in any mode. */
int loop_open(struct rdt_uring **out, const struct rdt_uring_config *config, struct loop_mode mode);

/* Ties the driver to this process, so that it fails in the child of a later fork. */
void loop_claim(struct rdt_uring *u);
bool loop_is_inherited(const struct rdt_uring *u);

/* ECONNREFUSED if a datagram has met a closed port, or else the errno of the last failed send. */
int loop_network_error(const struct rdt_uring *u);

/* As tcp_has_closed_stream; false without TCP. */
bool loop_has_closed_stream(const struct rdt_uring *u, const struct rdt_addr *peer);

/* As rdt_socket_warning.  Any thread may call it. */
bool loop_warning(const struct rdt_uring *u, char *why, size_t why_cap);

/* As on_segments of struct rdt_thread_config.  `call` may be NULL. */
struct segments_handler {
    void (*call)(void *ctx, struct rdt_endpoint *ep, uint64_t now_ns);
    void *ctx;
};

void loop_set_segments_handler(struct rdt_uring *u, struct segments_handler handler);

/* Runs timers and sends.  Lowers *until_ns to the end of the wait.  If segments are pending
 * afterwards, the iteration is over: neither wait nor receive.  RDT_ESYS. */
int loop_send(struct rdt_uring *u, struct rdt_endpoint *ep, uint64_t *until_ns);

/* After loop_send: submits the datagrams that point into messages' bodies, so that another thread
 * may use the endpoint during the wait.  May lower *until_ns too.  RDT_ESYS. */
int loop_return_bodies(struct rdt_uring *u, uint64_t *until_ns);

/* In place of loop_send: lets other threads use the socket until the loop next uses the endpoint.
 * NULL unless the driver uses plain UDP and has nothing left to send or to pass on. */
struct direct *loop_direct(struct rdt_uring *u);

/* Passes received datagrams to the endpoint.  false: there were none. */
bool loop_receive(struct rdt_uring *u, struct rdt_endpoint *ep);

/* CLOCK_MONOTONIC in nanoseconds. */
static inline uint64_t loop_now(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

/* The end of a timeout that starts now; saturates at RDT_FOREVER. */
static inline uint64_t loop_deadline(uint64_t now_ns, uint64_t timeout_ns)
{
    return timeout_ns < RDT_FOREVER - now_ns ? now_ns + timeout_ns : RDT_FOREVER;
}

#endif
