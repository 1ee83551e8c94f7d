/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_KEEPALIVE_H
#define RDT_TOOLS_TUNNEL_KEEPALIVE_H

/*
 * How often one librdt connection pings, and what ends it.
 *
 * DESIGN: a busy connection pings often, so that it follows a change of address at once.  An idle
 * one only keeps a NAT open.  An unanswered PING makes it busy: librdt tries a new address of its
 * own only after two intervals, and a client that resolves a name would not wait for two idle ones.
 *
 * A NAT that has forgotten an idle or sleeping client may answer "port unreachable" long before
 * that client's next PING, so a listener with streams to lose believes that error only while the
 * client's frames are recent.
 */

#include "sender.h"

#define KEEPALIVE_IDLE_PING_NS UINT64_C(25000000000) /* many NATs forget a flow after 30 s */
#define KEEPALIVE_OUTAGE_NS    UINT64_C(900000000000)

struct keepalive_config {
    bool has_timeout; /* the user has chosen how much silence ends a connection */
    bool stays_busy;  /* the driver takes a TCP stream without frequent PINGs for stalled */
};

/* All zero describes a new connection. */
struct keepalive {
    uint64_t heard_ns; /* when the last frame arrived; 0: none has */
    bool is_idle;
    bool has_known_streams; /* the client has learnt of a stream since the listener last had none */
    bool ignores_errors;
};

/* `guards_streams`: this side listens, and has streams. */
void keepalive_update(struct keepalive *k, const struct keepalive_config *config,
                      const struct sender *sender, bool guards_streams);

#endif
