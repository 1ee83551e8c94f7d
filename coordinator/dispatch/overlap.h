/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_OVERLAP_H
#define COORDINATOR_DISPATCH_OVERLAP_H

/*
 * With many nodes, sending the operands once takes much of an operation's time.  These rules let
 * the rest of the work overlap with that.  `speed` is that of all nodes, in block_cost per ns.
 */

#include <coordinator/dispatch/scheduler.h>

/* By their numbers, two thirds of a triangle's tiles come after the one with its last rows.  If
 * that matters, this puts them in the order in which their rows arrive.  Without memory for that,
 * the order stays. */
void overlap_order_tiles(const struct scheduler *scheduler, struct operation *operation,
                         double speed);

/* If all tiles of a product start at once, no result can return until the last panel has left.  So
 * if that is quicker, they start in three stages.  true: the node's region belongs to a later one.
 */
bool overlap_delays_region(struct scheduler *scheduler, const struct node_queue *node,
                           const struct operation *operation, double speed);

#endif
