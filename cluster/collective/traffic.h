/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_TRAFFIC_H
#define CLUSTER_COLLECTIVE_TRAFFIC_H

/* What a long all-reduce puts on the link of each host and of each zone.  For the planners. */

#include <cluster/collective/route.h>

struct traffic_problem {
    enum route_schedule schedule; /* ROUTE_MESH or ROUTE_DIRECT */
    uint32_t size;                /* at most ROUTE_FULL_MAX */
    const struct layout *layout;
    const uint32_t *cuts; /* as in struct collective_call; NULL: rank r has leaf r */
    /* The lengths of an encoded term and of an encoded total, over that of the plain vector.
     * 0: they are not encoded. */
    double term_ratio, total_ratio;
    bool is_weighted;
};

/* In plain vectors. */
struct link_traffic {
    double sent, received;
};

/* Only the entry of a host's or a zone's lowest rank is not zero. */
struct traffic {
    struct link_traffic links[LAYOUT_LEVELS][ROUTE_FULL_MAX];
};

void traffic_estimate(const struct traffic_problem *problem, struct traffic *out);

#endif
