/* SPDX-License-Identifier: MIT */
#ifndef RDT_TCP_H
#define RDT_TCP_H

/*
 * Datagrams in a TCP stream, for networks and tunnels that pass no UDP.  Both sides must ask for
 * it.
 *
 * The side that connects tries UDP first.  When that goes unanswered, it dials the same address and
 * port by TCP, dials again if the stream breaks or stalls, and returns to UDP once that works.
 * Connections survive each change.  This side always knows its peer by the address that it dialled.
 * The listening side sees each stream as a new address, for which rdt_addr_is_stream is true.
 */

#include <rdt/socket.h>

#ifdef __cplusplus
extern "C" {
#endif

/*
 * How a peer is reached.  The errors are errno values that say why a dialled peer does not answer,
 * or 0 if it does or was not tried.  ETIMEDOUT stands for silence.  For TCP, ECONNRESET means that
 * the stream was accepted and then closed, ENODATA that it was accepted and stayed silent, and
 * EPROTO that a different service answered.
 */
struct rdt_path {
    struct rdt_addr remote; /* the source of an accepted stream, or else the peer's address */
    int udp_error;
    int tcp_error;
    bool is_tcp; /* stays true while a broken stream is dialled again */
};

/* ---------- the driver ---------- */

/* As rdt_uring_open.  With `listen`, the driver also accepts streams at its address and port, which
 * rules out reuse_port.  TCP can stall for seconds, so raise dead_ns for connections that use it.
 */
RDT_API int rdt_uring_open_tcp(struct rdt_uring **out, const struct rdt_uring_config *config,
                               bool listen);

/* Lets the driver dial `peer` by TCP.  It remembers 32 peers, and then replaces the least recently
 * used one that has no stream.  RDT_ELIMIT: all have one.  RDT_EINVAL: the driver has no TCP. */
RDT_API int rdt_uring_allow_tcp(struct rdt_uring *u, const struct rdt_addr *peer);

/* Uses TCP whenever a stream to `peer` is open, for networks that pass UDP but throttle it.
 * RDT_EINVAL: rdt_uring_allow_tcp was not called for that peer. */
RDT_API int rdt_uring_prefer_tcp(struct rdt_uring *u, const struct rdt_addr *peer);

RDT_API void rdt_uring_path(const struct rdt_uring *u, const struct rdt_addr *peer,
                            struct rdt_path *out);

/* ---------- the blocking interface ---------- */

/* As rdt_listen and rdt_dial.  By default, a closed stream has 15 s to be replaced.  Unless
 * `path` is NULL, it describes the attempt, also after RDT_ETIMEDOUT. */
RDT_API int rdt_listen_tcp(struct rdt_listener **out, const char *address,
                           const struct rdt_socket_config *config);
RDT_API int rdt_dial_tcp(struct rdt_socket **out, const char *address,
                         const struct rdt_socket_config *config, uint64_t timeout_ns,
                         struct rdt_path *path);

/* As rdt_dial_start, with TCP allowed. */
RDT_API int rdt_dial_tcp_start(struct rdt_socket **out, const char *address,
                               const struct rdt_socket_config *config, uint64_t timeout_ns);

/* As rdt_uring_prefer_tcp.  RDT_EINVAL: the socket was not dialled with TCP allowed. */
RDT_API int rdt_socket_prefer_tcp(struct rdt_socket *s);

/* Whether the connection is on TCP now.  It is not once it has ended. */
RDT_API bool rdt_socket_is_tcp(struct rdt_socket *s);

/* The peer's present address, or the source of its stream; rdt_socket_peer keeps the first one.
 * RDT_ECONN: the connection has ended.  RDT_EAGAIN: its stream has broken. */
RDT_API int rdt_socket_remote(struct rdt_socket *s, struct rdt_addr *out);

#ifdef __cplusplus
}
#endif
#endif
