/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_DELTA_GUARD_H
#define LIB_ELASTIC_DELTA_GUARD_H

/* Notices that a member's own steps diverge, even if its caller reports no loss.  The other members
 * may already have earlier buckets of the delta, so a bad one still travels, as zeros. */

#include "outliers.h"

/* Starts zeroed. */
struct delta_guard {
    size_t floats;   /* at the start of a vector that are parameters; 0: the guard is off */
    uint32_t deltas; /* that have begun */
    float peak;      /* the largest change of a parameter in the latest of those */
    float usual;     /* follows the largest of the earlier peaks */
    enum rounds_alarm alarm;
};

/* Takes the buckets of each delta in order.  From the first alarm on, it clears their `steps`. */
void delta_guard_screen(struct delta_guard *guard, const struct bucket *bucket, float *steps);

#endif
