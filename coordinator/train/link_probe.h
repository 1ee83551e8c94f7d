/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_LINK_PROBE_H
#define COORDINATOR_TRAIN_LINK_PROBE_H

/*
 * Measures the link of a node that is not training, by having it echo padding (echo.h).
 * The result, measurements.uplink_bps, includes the coordinator's own link.
 */

#include <coordinator/train/roster.h>

/* Begins the probe that an idle node wants, if any. */
void link_probe_start(struct roster *roster, struct roster_node *node, bool in_background);

/* Takes a PROBED of the node's view.  false: none was asked for. */
bool link_probe_on_echo(struct roster *roster, struct roster_node *node,
                        const struct message *head);

/* Probes the nodes that do not train again, one at a time and at growing intervals. */
void link_probe_refresh(struct roster *roster, const struct position *position);

#endif
