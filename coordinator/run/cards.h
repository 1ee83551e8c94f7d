/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_RUN_CARDS_H
#define COORDINATOR_RUN_CARDS_H

/*
 * Decides whether `--standalone auto` starts a node for each card of this machine.
 *
 * DESIGN: it decides after the run has been set up as for `--standalone 0`.  The number of cards
 * then reaches neither the stored configuration nor a default that follows cluster.nodes, so the
 * run has the same weights on any machine.  The size of the job is known by then too, so a short
 * job under `auto` does not start the driver.
 */

#include <coordinator/run/session.h>

/* The number of local nodes for a session that is open; 0: it computes in this process. */
uint32_t cards_count_nodes(const struct session *session);

#endif
