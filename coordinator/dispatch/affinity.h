/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_AFFINITY_H
#define COORDINATOR_DISPATCH_AFFINITY_H

/* Runs tiles where their panels already are, so that a cached matrix stays on its nodes.  It
 * applies to an operand of which each tile has a part to itself, such as A in A x and in A'y. */

#include <coordinator/dispatch/scheduler.h>

/* Once the operation has its keys.  Nodes become the holders of the tiles whose panels they have.
 */
void affinity_open(const struct scheduler *scheduler, struct operation *operation);

/* Assigns those of one node, as far as it has capacity.  Accepts NULL for the node. */
void affinity_assign(struct node_queue *node, struct operation *operation);

/* Whether the tile's part of a kept operand would displace other kept panels on this node. */
bool affinity_is_full(const struct node_queue *node, const struct operation *operation,
                      const struct tile *tile);

#endif
