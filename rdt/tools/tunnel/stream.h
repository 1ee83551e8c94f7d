/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_STREAM_H
#define RDT_TOOLS_TUNNEL_STREAM_H

/*
 * One TCP connection of a tunnel: its socket, and the frames that carry each direction.
 *
 * DESIGN: frames are unordered messages, which each stream sorts for itself.  A lost packet or a
 * program that does not read therefore delays no other stream.  It also lets a stream change its
 * channel at any time: the first bytes after a pause are interactive, and overtake bulk data.
 */

#include "addresses.h"
#include "keepalive.h"
#include "reorder.h"
#include "sender.h"
#include "sockets.h"
#include "window.h"

/* What all streams of the process share. */
struct stream_context {
    int epoll_fd; /* its events are edge-triggered, and point to a stream */
    bool listens;
    struct greeting greeting; /* names the targets */
    struct addresses targets[SERVICES_MAX];
    uint64_t connect_ns;   /* the timeout for each address of a target */
    uint64_t budget_bytes; /* see window.h */
    size_t stream_count;
    uint64_t complete_count; /* streams that ended in both directions, with all acknowledged */
    struct stream *orphans;  /* see stream_abandon */
    struct keepalive_config keepalive;
};

enum stream_state {
    STREAM_RESOLVING,
    STREAM_CONNECTING,
    STREAM_OPEN,
    STREAM_BROKEN, /* the socket has failed, but may still hold data that came before that */
    STREAM_CLOSED, /* the socket is gone; frames may still be unacknowledged */
};

/* An END or a RESET that has arrived.  It takes effect after `seq` DATA frames. */
struct stream_ending {
    bool has_arrived;
    uint32_t seq;
};

struct stream {
    uint64_t id;
    struct stream_context *context;
    struct sender *sender;
    struct addresses *target; /* NULL if this side accepted the TCP connection */
    struct stream *next_orphan;
    enum stream_state state;
    bool is_complete; /* it was closed after both directions had ended */
    int fd;
    size_t target_idx; /* the address that is being tried */

    /* From the socket to the peer. */
    bool is_readable;
    bool has_sent_end;
    uint32_t tx_seq;
    uint32_t credit_bytes;
    uint32_t interactive_bytes; /* so many more may overtake bulk data */
    uint64_t unacked_bytes;
    struct intake intake;

    /* From the peer to the socket. */
    bool is_writable;
    bool has_hung_up; /* the program has ended both directions */
    bool has_written_end;
    uint32_t written_len; /* of the first chunk */
    struct reorder received;
    struct window window;
    struct stream_ending end;
    struct stream_ending reset;
};

/* Takes an accepted socket.  If `fd` is -1, it connects to `target` instead.  NULL: out of memory,
 * and the socket is closed. */
struct stream *stream_open(struct stream_context *context, struct sender *sender, uint64_t id,
                           int fd, struct addresses *target);

/* Resets the socket if it is open, and frees the stream.  No frame may be unacknowledged. */
void stream_close(struct stream *s);

/* As stream_close, when the librdt connection has ended.  But a stream that only has to write what
 * it holds becomes an orphan and goes on, because the peer has taken that data for delivered. */
void stream_abandon(struct stream *s);
void stream_run_orphans(struct stream_context *context);

bool stream_is_done(const struct stream *s);

void stream_on_epoll(struct stream *s, uint32_t events);

/* RDT_EINVAL: the frame breaks the protocol.  RDT_ENOMEM. */
int stream_on_frame(struct stream *s, const struct tunnel_frame *frame);

/* Connects once the target's addresses are known, writes what has arrived to the socket, grants
 * credit, and closes the socket at the end. */
void stream_deliver(struct stream *s);

/* Reads the socket once, and sends that on this channel.  false: it has no data for it now. */
bool stream_send(struct stream *s, enum tunnel_channel channel);

#endif
