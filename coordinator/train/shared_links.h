/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_SHARED_LINKS_H
#define COORDINATOR_TRAIN_SHARED_LINKS_H

/*
 * The rates that the planner may expect of the links of hosts and zones.  A node's own rate is that
 * to its fastest peers, and so does not show a slow link that it shares with them.  Such a link is
 * rated by the time for which the steps wait, or until then by the probes that have crossed it.
 */

#include <coordinator/job/planner.h>
#include <coordinator/train/topology.h>

/* Adds the node's place and links to a description that has its own rate. */
void shared_links_describe(const struct topology *topology, const struct roster_node *node,
                           struct planner_node *out);

/* Learns from steps that have waited so long for their exchange.  The plan has current estimates,
 * and needs new ones afterwards. */
void shared_links_observe(const struct topology *topology, const struct planner_problem *problem,
                          struct step_plan *plan, double wait_ns);

/* Lets the next plans try the links again. */
void shared_links_forget(const struct topology *topology);

#endif
