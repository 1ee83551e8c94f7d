/* SPDX-License-Identifier: MIT */
#ifndef LIB_MUX_H
#define LIB_MUX_H

/*
 * Runs the members that share an endpoint.  Each connection belongs to one of them.  An incoming
 * one goes to the instance that its HELLO names, or to the default member if it names none.
 */

#include "member.h"

/* Starts zeroed. */
struct mux {
    struct member *members, *default_member; /* either may be NULL */
    struct mux_arrival {
        struct rdt_conn conn; /* generation 0: none */
        struct rdt_addr addr;
        uint64_t expires_ns;
    } arrivals[PEERS_LINKS_MAX]; /* that await their HELLO, by the connection's slot */
    uint64_t expiry_ns;          /* none is earlier */
};

/* Borrows the member. */
void mux_add(struct mux *mux, struct member *member, bool is_default);

/* The member must be disconnected, unless the endpoint is not used again. */
void mux_remove(struct mux *mux, struct member *member);

/* Only handles the endpoint's events.  A step must follow before the caller sleeps. */
void mux_take_events(struct mux *mux, struct rdt_endpoint *ep, uint64_t now_ns);

/* Handles the endpoint's events and does a bounded amount of work.  Returns when to step again. */
uint64_t mux_step(struct mux *mux, struct rdt_endpoint *ep, uint64_t now_ns);

#endif
