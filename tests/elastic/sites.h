/* SPDX-License-Identifier: MIT */
#ifndef TESTS_ELASTIC_SITES_H
#define TESTS_ELASTIC_SITES_H

/* The hosts and zones of a simulated network.  All that enters or leaves one shares its link. */

#include <cluster/collective/layout.h>
#include <rdt/link.h>

enum { SITES_MAX = 32 };

struct site {
    struct rdt_link *out, *in;
    uint64_t sent_len; /* of all datagrams that have left it */
};

/* Starts zeroed. */
struct sites {
    uint32_t count;
    struct site list[SITES_MAX];
};

/* The configuration is that of each direction. */
struct site *sites_add(struct sites *sites, const struct rdt_link_config *config);
void sites_close(struct sites *sites);

/* Returns the link that a datagram takes after `after`, or first after NULL, and counts its bytes.
 * NULL: it has reached its receiver's host.  `from` and `to` have a site or NULL for each level. */
struct rdt_link *sites_route(struct site *const *from, struct site *const *to,
                             const struct rdt_link *after, size_t len);

/* Returns the link with the earliest deadline, or NULL if there are no sites. */
struct rdt_link *sites_next_link(const struct sites *sites);

#endif
