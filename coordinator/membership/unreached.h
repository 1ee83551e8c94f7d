/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MEMBERSHIP_UNREACHED_H
#define COORDINATOR_MEMBERSHIP_UNREACHED_H

/*
 * Hosts whose packets arrive but that do not receive the replies.  Their addresses may be forged,
 * so the table is fixed, and an entry is logged once and reused only after ten quiet minutes.
 */

#include <coordinator/membership/members.h>

enum { UNREACHED_MAX = 16 };

/* Starts zeroed. */
struct unreached {
    struct unreached_host {
        struct rdt_addr addr;
        uint64_t expires_ns;
        uint64_t blocked_until_ns; /* 0: it has connected since */
    } hosts[UNREACHED_MAX];
};

/* Asks the transport and warns of new hosts. */
void unreached_poll(struct unreached *unreached, const struct members *members);

void unreached_on_connected(struct unreached *unreached, const struct rdt_addr *peer);

/* Adds the hosts that are blocked now, if any, to an error message of ACTION_TEXT_MAX bytes. */
void unreached_append(const struct unreached *unreached, uint64_t now_ns, char *text);

#endif
