/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_CLIENT_H
#define RDT_TOOLS_TUNNEL_CLIENT_H

/*
 * The side of a tunnel that dials.  It keeps one librdt connection to the listener, and dials again
 * whenever that ends.
 */

#include "peer.h"

#include <rdt/uring.h>

struct client_config {
    struct addresses *listener;
    uint64_t timeout_ns;
    bool tcp;
    bool quiet;
};

enum client_state {
    CLIENT_PAUSED, /* until due_ns */
    CLIENT_RESOLVING,
    CLIENT_DIALING, /* until the greeting, or due_ns */
    CLIENT_READY,
    CLIENT_FAILED, /* it has never been ready, and has printed why */
};

struct client {
    struct client_config config;
    struct stream_context *context;
    struct rdt_endpoint *ep;
    struct rdt_uring *driver;

    enum client_state state;
    struct peer *peer; /* NULL while paused.  The caller closes it after client_on_closed */
    size_t address_idx;
    uint64_t attempt_ns; /* how long an address gets in this round */
    struct rdt_addr dialed;
    uint64_t dialed_ns; /* when the last attempt began */
    uint64_t due_ns;
    uint64_t outage_end_ns; /* timeout_ns after the start, or after the last connection ended */
    bool has_answer;        /* the handshake of this attempt is complete */
    bool was_ready;
    uint64_t lookup_ns;       /* the earliest time for the next lookup of a silent listener */
    const char *last_failure; /* it is not printed twice in a row */
    /* Set by each attempt that fails after timeout_ns.  The caller then resets the TCP connections
     * that wait, and clears it. */
    bool is_overdue;
};

/* Set the first four fields and zero the others before. */
void client_init(struct client *c, uint64_t now_ns);

void client_on_connected(struct client *c, uint64_t now_ns);

/* `why` is a constant text. */
void client_on_closed(struct client *c, enum rdt_closed reason, const char *why, uint64_t now_ns);

/* Dials.  Returns the latest time for the next call. */
uint64_t client_run(struct client *c, uint64_t now_ns);

#endif
