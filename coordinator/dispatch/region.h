/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_REGION_H
#define COORDINATOR_DISPATCH_REGION_H

/*
 * How many consecutive tiles a node takes at a time.
 *
 * If tiles share panels, it takes a region: as much of its whole share as its memory allows, since
 * a panel then travels to fewer nodes.  Otherwise it takes a few, and more as it finishes them.
 */

#include <coordinator/dispatch/scheduler.h>

/* Of the memory: a region that is ending, the next one, and their panels. */
enum { REGION_MEMORY_PARTS = 3 };

/* The most that the results of one region may take. */
uint64_t region_bytes_max(const struct node_queue *node);

/* The most tiles that one region would have with this much memory. */
double region_tiles_max(const struct node_queue *node, const struct operation *operation,
                        uint64_t memory);

/* Whether the node is far enough with its tiles to be given more. */
bool region_is_due(const struct node_queue *node, const struct operation *operation);

/* For such a node.  0: the others will finish the free tiles sooner. */
uint64_t region_size(const struct scheduler *scheduler, const struct node_queue *node,
                     struct operation *operation);

/* After region_size: whether the node should get no tile yet, even if it has none.  One tile on a
 * CPU can take longer than all of them on a device whose first slice is about to show that. */
bool region_awaits_device(const struct node_queue *node, const struct operation *operation);

/* How many tiles of a region advance together.  If the node can hold all the region's panels,
 * smaller parts cost no more bytes, and their results are stored sooner. */
uint64_t region_part_size(const struct node_queue *node, const struct operation *operation,
                          uint64_t tiles);

#endif
