/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_OWNERSHIP_H
#define CLUSTER_COLLECTIVE_OWNERSHIP_H

/*
 * How much of an all-reduce each rank owns when ranks share links.  The owner of a chunk receives
 * all terms and sends the total to every other host, so with equal shares for all ranks, the link
 * of a large host would be the limit.  These shares minimize the bytes on the busiest link between
 * the zones, or between the hosts if there is one zone.  Within that bound they are as equal as
 * they can be, which spreads the additions.
 */

#include <cluster/collective/hierarchy.h>

enum { OWNERSHIP_WHOLE = 1 << 20 };

struct ownership {
    uint32_t size;
    uint32_t ends[HIERARCHY_RANKS_MAX]; /* the sums of the shares; the last is OWNERSHIP_WHOLE */
};

void ownership_divide(const struct hierarchy *hierarchy, uint32_t total_len, struct ownership *out);

/* The owner of element `idx` of `count`. */
uint32_t ownership_owner(const struct ownership *ownership, size_t idx, size_t count);

#endif
