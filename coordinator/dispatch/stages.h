/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_STAGES_H
#define COORDINATOR_DISPATCH_STAGES_H

/*
 * The order in which operands should leave the coordinator if its link is the limit.  A band is the
 * part of A or B that one row or column of tiles reads, and its stage is its place in that order.
 *
 * DESIGN: if all bands advance together, no result can return until the last panel has left.  One
 * band after the other lets the link work in both directions at once.  The shape alone decides the
 * order, so the link carries the same sequence for any number of nodes, and wherever their regions
 * begin.  Consecutive stages lie far apart in C, which gives every large region early work.
 *
 * Holding back whole regions would need the link's rate before the first byte is sent, and works
 * only if the regions happen to divide C evenly.
 */

#include <coordinator/dispatch/operation.h>

/* Lower stages go first.  Only those of one operation can be compared. */
struct stages {
    double bands[2]; /* by enum block_side */
    double tile;     /* the later of the two */
};

/* Whether tiles share the bands of both operands. */
bool stages_form_grid(const struct operation *operation);

struct stages stages_of(const struct operation *operation, uint64_t idx);

#endif
