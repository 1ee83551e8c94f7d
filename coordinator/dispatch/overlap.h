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

/* The rate of the link, in bytes per ns, below which the order of stages.h saves time.  0: the
 * node's region should not be in that order. */
double overlap_staged_rate_max(const struct node_queue *node, const struct operation *operation,
                               double speed);

#endif
