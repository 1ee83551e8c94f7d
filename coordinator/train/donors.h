/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_DONORS_H
#define COORDINATOR_TRAIN_DONORS_H

/*
 * Has ranks that lack the replicated state load it from nodes that hold it, while the group pauses.
 * A donor serves one rank at a time, so the holders double with each pass.  The coordinator's
 * snapshot serves the ranks that have no usable path to a donor.
 */

#include <coordinator/train/roster.h>

/* Sends LOAD for so many floats, or leaves the node for the next pass if its donor is busy or is
 * still loading.  false: the node needs the snapshot, as it does after a LOAD that has failed. */
bool donors_load(struct roster *roster, struct roster_node *node, const struct position *position,
                 size_t floats);

/* Whether a node is loading from the member with this id. */
bool donors_is_serving(struct roster *roster, uint32_t id);

#endif
