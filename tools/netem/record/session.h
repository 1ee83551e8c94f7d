/* SPDX-License-Identifier: MIT */
#ifndef NETEM_RECORD_SESSION_H
#define NETEM_RECORD_SESSION_H

/*
 * One side of a recording, once the client's address is verified.  Each side sends and measures.
 * The listener repeats its slots until the client has them, so the client can stop at any time.
 * No clock, no I/O.
 */

#include "meter.h"
#include "rows.h"
#include "sender.h"

struct session_config {
    bool is_client;
    uint16_t slot_count;
    uint16_t max_mbit;
    size_t overhead_len; /* of the IP and UDP headers */
};

struct session {
    struct session_config config;
    struct sender sender;
    struct meter meter;
    bool has_peer_left;
    int reported_count; /* the client has all the listener's slots before this one */
    int report_idx;     /* the slot that the listener sends next */
    struct slot reported[SLOTS_MAX];
    bool is_reported[SLOTS_MAX];
};

void session_init(struct session *session, const struct session_config *config);
void session_on_packet(struct session *session, const struct packet *packet, size_t len,
                       int64_t now_us);

/* Sets all of a packet that is due but `session` and `token`, and returns its length, or else 0. */
size_t session_next(struct session *session, int64_t now_us, struct packet *out);

/* Shortens the recording to the time so far, for both sides. */
void session_stop(struct session *session, int64_t now_us);
bool session_is_over(const struct session *session, int64_t now_us);

/* Gives the client's result, as rows_estimate does.  Silence at the end is an outage. */
bool session_finish(struct session *session, struct rows *out);

#endif
