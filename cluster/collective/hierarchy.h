/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_HIERARCHY_H
#define CLUSTER_COLLECTIVE_HIERARCHY_H

/*
 * DESIGN: the routes of a mesh whose ranks share links.  For each chunk, one rank of every host
 * and of every zone is its leader.  A total goes from the owner to the leaders of the other zones,
 * from each of those to the leaders of its zone's other hosts, and from those to their neighbours.
 * Terms go the other way, and each leader adds those that form whole subtrees, so no addition
 * differs from those of a flat mesh.  The leaders change from chunk to chunk, to spread the work.
 *
 * Only consecutive ranks can form a subtree.  For the terms, each run of consecutive ranks of a
 * host or zone therefore has a leader of its own, and only if adding leaves fewer bytes to send.
 *
 * All ranks must reach the same decisions, so the arithmetic is in integers.
 */

#include <cluster/collective/route.h>

enum {
    HIERARCHY_RANKS_MAX = 256,
    HIERARCHY_VECTOR = 1 << 10 /* the length of the plain vector, in the unit of lengths here */
};

/* What a sum sends, and what ranks other than the owner may add. */
struct hierarchy_sum {
    const uint32_t *cuts; /* as in struct collective_call; NULL: rank r has leaf r */
    uint32_t term_len;    /* of one leaf's encoded term; 0: ranks send plain sums of subtrees */
    enum hierarchy_adding {
        HIERARCHY_ADDS_SUBTREES,
        HIERARCHY_ADDS_PREFIX, /* the sum runs from left to right, so only the first run can add */
        HIERARCHY_ADDS_NOTHING
    } adding;
};

struct hierarchy {
    const struct layout *layout; /* borrowed */
    uint32_t size;
    /* Each is (level, rank), and concerns the rank's host or zone. */
    uint16_t counts[LAYOUT_LEVELS][HIERARCHY_RANKS_MAX];    /* of its ranks */
    uint16_t positions[LAYOUT_LEVELS][HIERARCHY_RANKS_MAX]; /* of this rank among those */
    bool adds[LAYOUT_LEVELS][HIERARCHY_RANKS_MAX];          /* this rank's run has a leader */
    /* Only for its lowest rank: the terms that leave it if the owner is elsewhere. */
    uint32_t term_lens[LAYOUT_LEVELS][HIERARCHY_RANKS_MAX];
};

/* Whether no rank would send a total to more than ROUTE_FULL_MAX others. */
bool hierarchy_fits(const struct layout *layout, uint32_t size);

enum hierarchy_adding hierarchy_adding_of(enum route_schedule schedule, bool is_weighted);

void hierarchy_init(struct hierarchy *hierarchy, const struct layout *layout, uint32_t size,
                    const struct hierarchy_sum *sum);

struct hierarchy_chunk {
    uint32_t owner;
    uint32_t turn; /* any number; consecutive ones select different leaders */
};

/* In place of route_find for ROUTE_MESH. */
void hierarchy_find(const struct hierarchy *hierarchy, uint32_t rank, struct hierarchy_chunk chunk,
                    struct route *out);

/* In place of route_find for a ring that adds nothing.  It visits each zone and each host once. */
void hierarchy_find_in_ring(const struct hierarchy *hierarchy, uint32_t rank, uint32_t owner,
                            struct route *out);

#endif
