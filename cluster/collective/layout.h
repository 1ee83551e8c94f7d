/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_LAYOUT_H
#define CLUSTER_COLLECTIVE_LAYOUT_H

/*
 * Which ranks of a group share a host, and which hosts share a zone.  A zone is a set of hosts
 * behind one slower link.  A layout only chooses routes, so a wrong one costs time and changes no
 * result, provided that all ranks use the same.
 */

#include <cluster/util/bytes.h>

enum { LAYOUT_RANKS_MAX = 1024 };

enum layout_level { LAYOUT_HOST, LAYOUT_ZONE, LAYOUT_LEVELS };

/* A host or a zone is identified by its lowest rank, and a host lies in one zone.  A zeroed layout
 * has all ranks on one host. */
struct layout {
    uint16_t first[LAYOUT_LEVELS][LAYOUT_RANKS_MAX]; /* (level, rank) */
};

bool layout_is_valid(const struct layout *layout, uint32_t size);
bool layout_equal(const struct layout *a, const struct layout *b, uint32_t size);

/* The number of hosts, or of zones. */
uint32_t layout_count(const struct layout *layout, uint32_t size, enum layout_level level);

/* The index of the rank's host or zone, counted in the order of their lowest ranks. */
uint32_t layout_index(const struct layout *layout, enum layout_level level, uint32_t rank);

/* Whether no link is shared by some ranks but not by all, so that the layout changes no route. */
bool layout_is_flat(const struct layout *layout, uint32_t size);

/* The layout of a group whose rank r is `ranks[r]` of `all`.  `out` is not `all`. */
void layout_select(const struct layout *all, const uint32_t *ranks, uint32_t size,
                   struct layout *out);

/* Lists the ranks so that those of each zone, and in it those of each host, are consecutive.
 * Zones, hosts and the ranks of a host otherwise keep their order. */
void layout_order(const struct layout *layout, uint32_t size, uint32_t *ranks);

/* Four bytes for each rank.  An invalid layout fails the cursor. */
void wire_layout(struct wire_cursor *c, struct layout *layout, uint32_t size);

#endif
