/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_FORECAST_H
#define COORDINATOR_DISPATCH_FORECAST_H

/* Estimates of how long a node will take. */

#include <coordinator/dispatch/node_queue.h>

/* The arithmetic of one block alone, and of all that is left of the node's tiles. */
double forecast_block_ns(const struct node_queue *node, const struct block *block);
double forecast_backlog_ns(const struct node_queue *node, const struct operation *operation);

/* The block_cost that is left of the node's tiles. */
double forecast_backlog_cost(const struct node_queue *node);

/* The transfer of the tile's operands, except those of which the node holds the first panel. */
double forecast_transfer_ns(const struct node_queue *node, const struct operation *operation,
                            const struct tile *tile);

/* Whether nodes are queueing for panels from the coordinator. */
bool forecast_is_link_full(const struct panel_network *network);

/* If many nodes are late, the cluster is overloaded, and repeating their tiles would add to that.
 * So all waits are allowed to be this many times as long. */
double forecast_extension(double alarms);

/* When the node is late, unless it makes progress; UINT64_MAX: never.  `alarms` counts the nodes
 * that have recently been late. */
uint64_t forecast_deadline(const struct node_queue *node, double alarms);

#endif
