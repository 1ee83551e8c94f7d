/* SPDX-License-Identifier: MIT */
#ifndef RDT_URING_TCP_H
#define RDT_URING_TCP_H

/*
 * The TCP side of a driver: it routes datagrams to and from accepted and dialled streams.
 *
 * DESIGN: the streams and a timer share one epoll descriptor, which either backend watches like any
 * other.  Streams are closed only in tcp_next, when nothing points into their buffers.  Their time
 * limits count the timer's events, so a pause of this process expires none of them.  Nothing that
 * tcp_path reads changes during a wait, which a driver's thread does without its lock.
 */

#include "receiver.h"

#include <rdt/tcp.h>

/* Larger datagrams would lengthen the queue on a slow link, and save less than 1 % of its bytes. */
enum { TCP_DATAGRAM_MAX = 8152 };

struct tcp;

/* `udp` is borrowed.  RDT_ENOMEM, or RDT_ESYS with errno. */
int tcp_open(struct tcp **out, struct udp_socket *udp, bool listen);
void tcp_close(struct tcp *t);

/* Call it before tcp_close in the child of a fork.  Closing a stream there would remove it from the
 * epoll set that the parent still uses. */
void tcp_forget_streams(struct tcp *t);

/* It is readable when tcp_next has work after the next wait. */
int tcp_fd(const struct tcp *t);

/* As rdt_uring_allow_tcp and rdt_uring_path.  The latter leaves `out` alone for an unknown peer. */
int tcp_allow(struct tcp *t, const struct rdt_addr *peer, uint64_t now_ns);
void tcp_path(struct tcp *t, const struct rdt_addr *peer, struct rdt_path *out);

/* Whether the other end has closed or refused the stream that `peer` depends on.  An outage does
 * neither. */
bool tcp_has_closed_stream(struct tcp *t, const struct rdt_addr *peer);

/* As rdt_uring_prefer_tcp. */
int tcp_prefer(struct tcp *t, const struct rdt_addr *peer);

enum tcp_outcome { TCP_USE_UDP, TCP_SENT, TCP_DROPPED };

enum tcp_outcome tcp_send(struct tcp *t, const struct rdt_train *train, void *bytes,
                          uint64_t now_ns);

/* Takes a peer whose datagrams should shrink to TCP_DATAGRAM_MAX. */
bool tcp_next_narrow(struct tcp *t, struct rdt_addr *peer);

/* Notes a batch from UDP.  Returns how many bytes at its front are not for the endpoint. */
size_t tcp_on_udp(struct tcp *t, const struct open_train *train);

/* Notes an ICMP "port unreachable".  Returns whether the endpoint should learn of it. */
bool tcp_on_unreachable(struct tcp *t, const struct rdt_addr *peer);

void tcp_on_waited(struct tcp *t, bool was_woken);

/* Takes the next batch, which is valid until the next call.  The work per wait is bounded. */
bool tcp_next(struct tcp *t, struct open_train *out);

/* Whether tcp_next has work that the descriptor does not show. */
bool tcp_has_input(const struct tcp *t);

#endif
