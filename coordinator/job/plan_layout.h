/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_JOB_PLAN_LAYOUT_H
#define COORDINATOR_JOB_PLAN_LAYOUT_H

/* The hosts and zones of the nodes that a plan uses. */

#include <coordinator/job/planner.h>

/* The layout of a group whose ranks are these nodes. */
void plan_layout_of(const struct planner_node *nodes, uint32_t count, struct layout *out);

/* Whether no link is shared by some of them but not by all. */
bool plan_layout_is_flat(const struct planner_node *nodes, uint32_t count);

/* Makes the nodes of each zone consecutive, and in it those of each host.  The zones and hosts that
 * compute the most come first, like the largest subtrees.  A host's nodes keep their order. */
void plan_layout_sort(struct planner_node *nodes, uint32_t count);

/* The number of nodes at the start of the list that share the first one's host or zone. */
uint32_t plan_layout_run(const struct planner_node *nodes, uint32_t count, enum layout_level level);

/* The leaves that the nodes together compute in a nanosecond. */
double plan_layout_speed(const struct planner_node *nodes, uint32_t count);

#endif
