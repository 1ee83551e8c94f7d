/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_MEMBER_DIALER_H
#define CLUSTER_MEMBER_DIALER_H

/*
 * Finds the coordinator: resolves its name, tries its addresses in turn, and holds the resulting
 * connection until the worker takes or drops it.  When no address answers, it resolves again.
 *
 *     idle -> connecting -> connected -> closing
 *       ^---------'-------------'-----------'
 *
 * With a tunnel, silent addresses are to be expected, so the attempts overlap: each has a short
 * lead over the next, and the tunnel comes last.  While the worker uses the tunnel, the addresses
 * are tried again from time to time.
 */

#include <cluster/member/config.h>
#include <cluster/member/uplink.h>

enum dialer_state { DIALER_IDLE, DIALER_CONNECTING, DIALER_CONNECTED, DIALER_CLOSING };

enum { DIALER_TEXT_MAX = LOOKUP_TEXT_MAX };

struct dialer {
    const struct worker_config *config;
    struct uplink *uplink; /* for the call in progress */
    enum dialer_state state;
    struct rdt_conn conn; /* CONNECTED, CLOSING */
    uint64_t connected_ns;

    struct lookup_result known; /* the newest addresses; if there are none, `why` may explain */
    size_t idx;                 /* of the address in use */
    char addr_text[RDT_ADDR_TEXT_MAX];
    size_t tried;          /* addresses since the last pause */
    struct lookup *lookup; /* NULL: none is in progress */
    bool has_logged;       /* its addresses */
    uint64_t retry_at;
    uint64_t retry_ns; /* the next growing pause */

    /* These matter only with a tunnel. */
    bool is_via_tunnel;     /* the latest attempt or its connection, instead of the address `idx` */
    bool is_tunnelled;      /* the connection that the worker took last */
    bool has_tunnel_failed; /* at its latest attempt */
    uint32_t overlapping;   /* a bit for each earlier attempt that has not closed */
    uint64_t overlap_at;    /* CONNECTING: when the next attempt begins at the latest */
    uint64_t recheck_at;
    uint64_t recheck_ns; /* the next growing pause */
};

/* On zeroed memory.  Borrows its arguments. */
void dialer_init(struct dialer *dialer, const struct worker_config *config, struct uplink *uplink);
void dialer_close(struct dialer *dialer);

/* While a connection is wanted, call the first after every input and at the deadline. */
void dialer_advance(struct dialer *dialer);
uint64_t dialer_deadline(const struct dialer *dialer);

/* Whether the worker's connection is in the tunnel, and a direct one is wanted now. */
bool dialer_seeks_direct_path(const struct dialer *dialer);

/* Call it before dialer_owns.  Returns whether the input has been dealt with, since it is about an
 * overlapping attempt that is of no use. */
bool dialer_absorbs(struct dialer *dialer, const struct input *input);

/* Whether to ignore a refusal of the latest attempt.  An address such as that of docker0 may lead
 * to a different job, whereas the tunnel cannot. */
bool dialer_doubts_refusal(const struct dialer *dialer);

bool dialer_owns(const struct dialer *dialer, const struct input *input);
void dialer_on_connected(struct dialer *dialer, const struct input *input);
void dialer_on_closed(struct dialer *dialer, bool was_refused);

/* The coordinator has been seen at this address too. */
void dialer_add_address(struct dialer *dialer, const struct rdt_addr *addr);

/* Both need DIALER_CONNECTED.  The first makes the connection the uplink's. */
void dialer_hand_over(struct dialer *dialer);
void dialer_drop(struct dialer *dialer);

/* Delays the next attempt by 1 s, doubling up to 5 s until dialer_reset_pause. */
void dialer_back_off(struct dialer *dialer);
void dialer_reset_pause(struct dialer *dialer);

/* "10.0.0.1:7171" and how many other addresses the name has, or the name if it has none. */
void dialer_describe(const struct dialer *dialer, char out[DIALER_TEXT_MAX]);

#endif
