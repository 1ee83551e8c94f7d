/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_MEMBER_PEERING_H
#define CLUSTER_MEMBER_PEERING_H

/* Runs the peer layer (cluster/group) on a node's inputs and actions.  The coordinator is its hub.
 */

#include <cluster/group/peers.h>
#include <cluster/member/uplink.h>
#include <cluster/proto/training.h>

enum { PEERING_CONNECTIONS_MAX = 2 * ROUTE_FULL_MAX + 32 }; /* of a node, of all kinds */

struct peering {
    struct uplink *uplink;
    struct peers peers;
};

/* On zeroed memory. */
void peering_init(struct peering *peering, struct uplink *uplink);

/* Replaces the set of peers.  Existing connections to them are kept. */
void peering_set_view(struct peering *peering, const struct view_peer *list, uint32_t count);
void peering_close_all(struct peering *peering);

/* Whether every peer is connected or has had its time to connect. */
bool peering_is_settled(struct peering *peering);

/* Call it after every input, and at `peers.deadline_ns`. */
void peering_on_time(struct peering *peering);

/* Takes an input of any connection but the coordinator's.  true: it is a verified peer's CHUNK. */
bool peering_on_input(struct peering *peering, const struct input *input);

/* Both have a struct peering as their context.  The first sends a CHUNK, and returns its body for
 * filling, or NULL. */
uint8_t *peering_message(void *context, uint32_t rank, size_t len);
bool peering_has_capacity(void *context);

void peering_on_released(struct peering *peering, const struct input *input);

/* Fills in the links and the sending rate since the last call. */
void peering_report(struct peering *peering, struct status *status);

#endif
