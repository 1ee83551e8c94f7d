/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_PEER_H
#define RDT_TOOLS_TUNNEL_PEER_H

/* One librdt connection of a tunnel, and the streams that share it. */

#include "stream.h"

enum {
    PEER_STREAMS_MAX = 1024, /* a side opens no stream while a peer has so many */
    /* For all peers together.  A side may still write a stream that its peer has freed. */
    ALL_STREAMS_MAX = 2 * PEER_STREAMS_MAX,
};

struct peer {
    struct sender sender;
    struct keepalive keepalive;
    struct stream_context *context;
    char name[RDT_ADDR_TEXT_MAX]; /* for the listener's messages */
    bool has_greeting;
    struct greeting greeting; /* the services that the peer offers */
    uint64_t opened_ns;
    bool is_silent;                     /* as of the last peer_watch_silence */
    const char *failure;                /* NULL, or why this side has aborted the connection */
    uint64_t own_counts[SERVICES_MAX];  /* streams opened so far to each of the peer's services */
    uint64_t peer_counts[SERVICES_MAX]; /* and by the peer, to each of ours */
    size_t bulk_idx;                    /* the stream whose turn is next */
    size_t stream_count;
    struct stream *streams[ALL_STREAMS_MAX]; /* sorted by id */
};

/* Becomes the connection's rdt_user.  NULL: out of memory. */
struct peer *peer_open(struct stream_context *context, struct rdt_endpoint *ep,
                       struct rdt_conn conn, uint64_t now_ns);

/* Resets all TCP connections.  Call it after RDT_EV_CLOSED. */
void peer_close(struct peer *p);

/* Aborts the connection.  `why` is a constant text. */
void peer_fail(struct peer *p, const char *why);

/* A message that breaks the protocol aborts the connection. */
void peer_on_message(struct peer *p, const struct rdt_event *event, uint64_t now_ns);

/* Opens a stream for an accepted socket, which it takes.  Fewer than PEER_STREAMS_MAX exist.
 * false: it has closed the socket, and printed why. */
bool peer_add(struct peer *p, const char *service, int fd);

/* Whether it has missed a keep-alive for longer than connect_ns. */
bool peer_is_silent(const struct peer *p, uint64_t now_ns);

/* Updates is_silent, and prints `name` when that becomes true.  PINGs wake the loop for it. */
void peer_watch_silence(struct peer *p, const char *name, uint64_t now_ns);

/* Moves what can be moved between the sockets and the connection, and frees finished streams. */
void peer_run(struct peer *p, uint64_t now_ns);

#endif
