/* SPDX-License-Identifier: MIT */
#ifndef RDT_URING_FALLBACK_H
#define RDT_URING_FALLBACK_H

/*
 * The choice between UDP and TCP for one peer that may be dialled.
 *
 * DESIGN: the endpoint repeats whatever goes unanswered, so the choice is made when it sends, and
 * a peer without connections is never dialled.  Datagrams use UDP until a stream is open and UDP is
 * still silent.  They return to UDP when a probe is echoed, which proves both directions.
 */

#include "stream.h"

#include <rdt/tcp.h>

/* It starts as zero, except for `peer`. */
struct fallback {
    struct rdt_addr peer;
    struct stream *stream; /* owned; NULL: none */
    bool is_tcp;
    bool prefers_tcp; /* a stream is dialled and kept even while UDP answers */
    uint64_t used_ns;
    uint64_t overdue_ns; /* when the oldest unanswered packet counts as silence; 0: there is none */
    uint64_t redial_ns;  /* no stream is dialled before this */
    uint32_t dials;      /* since a stream last delivered */
    uint32_t probes;     /* it only grows, so that a poor UDP path is not retried often */
    uint32_t unprobed_s;
    int udp_error, tcp_error; /* the latest of each since that protocol last delivered */
};

enum expected_answer { ANSWER_NONE, ANSWER_HANDSHAKE, ANSWER_ACK };

/* Notes a packet that is about to leave.  Returns whether to call fallback_dial. */
bool fallback_on_send(struct fallback *f, enum expected_answer answer, uint64_t now_ns);
void fallback_dial(struct fallback *f, int epoll_fd, const struct udp_socket *udp);

/* The stream that carries datagrams now, or NULL for UDP. */
struct stream *fallback_carrier(const struct fallback *f);

void fallback_on_datagram(struct fallback *f);
void fallback_on_record(struct fallback *f);
void fallback_on_echo(struct fallback *f, const uint8_t token[FRAMING_TOKEN]);

/* Closes the stream, and remembers its error. */
void fallback_drop(struct fallback *f);

/* Closes a stream that is stalled or unused.  Returns whether to send a UDP probe. */
bool fallback_on_second(struct fallback *f);

struct rdt_path fallback_path(const struct fallback *f);

#endif
