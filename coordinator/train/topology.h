/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_TOPOLOGY_H
#define COORDINATOR_TRAIN_TOPOLOGY_H

/*
 * Finds the host and the zone of every node of a training run, whether a plan uses it or not, and
 * keeps them in its `location`.
 */

#include <coordinator/train/roster.h>

struct topology {
    struct roster *roster;
    uint32_t serials;              /* that nodes have been given */
    uint64_t members_key;          /* changes with the set of nodes that was last surveyed */
    uint32_t count;                /* of the nodes that were last located */
    bool is_outdated;              /* the locations lack a node or a measurement */
    uint64_t asked_ns;             /* when round trips were last requested */
    bool is_shared[LAYOUT_LEVELS]; /* some nodes share such a link, but not all */
};

/* Requests the round trips that are missing.  Call it at every tick. */
void topology_survey(struct topology *topology);

/* Whether answers are still expected that may change the zones. */
bool topology_is_measuring(const struct topology *topology);

/* Both take round trips that the node has measured: from a LINK_TIMED that answers an INTRODUCE,
 * and from its latest STATUS. */
void topology_on_round_trip(struct topology *topology, struct roster_node *node,
                            const struct message *head);
void topology_on_status(struct topology *topology, struct roster_node *node);

/* Brings the locations up to date, and logs them if they have changed. */
void topology_update(struct topology *topology, uint64_t step);

/* Whether no link is shared by some nodes but not by all. */
bool topology_is_flat(const struct topology *topology);

#endif
