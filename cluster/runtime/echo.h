/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_RUNTIME_ECHO_H
#define CLUSTER_RUNTIME_ECHO_H

/*
 * Loads an idle connection in both directions, so that the transports at its ends can rate it.  The
 * peer echoes padding in rounds of growing length.  No I/O.
 *
 * DESIGN: a transport rates only what it sends, so each PROBED carries its sender's delivery
 * counters.  Those cannot cover the echoes in flight, and an empty PROBE after the last round
 * therefore fetches them once more.  Only that round counts, since a shaper lets a short burst pass
 * at any rate.  The clock decides nothing but the lengths of the rounds.
 */

#include <cluster/group/deliveries.h>
#include <cluster/proto/message.h>

struct echo {
    enum {
        ECHO_ASKED,    /* the round has had no answer */
        ECHO_ANSWERED, /* it has had some */
        ECHO_CLOSING,  /* the empty PROBE is unanswered */
        ECHO_DONE
    } state;
    uint32_t len, unsent_count; /* of the round: its bytes, and the messages left to send */
    uint64_t started_ns;
    struct deliveries own_before, peer_before; /* at the start of the round */
    struct deliveries outgoing, incoming;      /* during the last round */
};

/* What the caller knows of the connection at this moment. */
struct echo_path {
    uint64_t now_ns;
    struct rdt_stats stats;
    uint32_t len_max; /* of any round but the first */
};

/* `len` is a multiple of PROBE_LEN_MAX. */
void echo_start(struct echo *echo, const struct echo_path *path, uint32_t len);

/* Takes a PROBED. */
void echo_on_answer(struct echo *echo, const struct echo_path *path, const struct message *head);

/* Call this after either of those, until it returns false.  The body is `count` bytes of padding.
 */
bool echo_next_probe(struct echo *echo, struct message *head);

/* The rate of the slower direction, in ECHO_DONE.  It is at least 1. */
double echo_bytes_per_s(const struct echo *echo, uint64_t rtt_ns);

/* A PROBED with the delivery counters of `stats`, and the reverse. */
struct message echo_answer(const struct rdt_stats *stats);
struct deliveries echo_answer_deliveries(const struct message *head);

#endif
