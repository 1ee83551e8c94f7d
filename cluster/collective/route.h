/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_ROUTE_H
#define CLUSTER_COLLECTIVE_ROUTE_H

/*
 * The path of one chunk through a group.  Every chunk has an owner: partial sums travel towards it,
 * and the total travels from it to all other ranks.  hierarchy.h has the routes for ranks that
 * share links.
 */

#include <cluster/collective/layout.h>

enum route_schedule {
    ROUTE_MESH,   /* every rank owns a slice; two hops */
    ROUTE_STAR,   /* everything passes through rank 0, which adds it if it can; two hops */
    ROUTE_TREE,   /* recursive halving and doubling; 2 log2(N) hops */
    ROUTE_RING,   /* neighbours only; 2 (N - 1) hops.  Adds in hop order, so the bits depend on N */
    ROUTE_DIRECT, /* every rank sends everything to all others and adds for itself; one hop */
    ROUTE_SCHEDULES
};

enum {
    ROUTE_RANKS_MAX = LAYOUT_RANKS_MAX,
    ROUTE_FULL_MAX = 64 /* ranks of mesh, star and direct, where one rank talks to all others */
};

struct route_group {
    enum route_schedule schedule;
    uint32_t rank, size;
};

struct route_ranks {
    uint32_t count;
    uint16_t ranks[ROUTE_FULL_MAX];
};

struct route {
    uint32_t first, end;     /* this rank adds the contributions of ranks first ... end - 1 */
    struct route_ranks up;   /* receive that sum; with ROUTE_DIRECT, this rank's own contribution */
    struct route_ranks down; /* receive the total */
};

void route_find(const struct route_group *group, uint32_t owner, struct route *out);

/* The ranks that this one exchanges messages with in an all-reduce.  The relation is symmetric. */
void route_peers(const struct route_group *group, struct route_ranks *out);

const char *route_name(enum route_schedule schedule);

#endif
