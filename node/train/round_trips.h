/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_ROUND_TRIPS_H
#define NODE_TRAIN_ROUND_TRIPS_H

/* Reports the round trips to the partners that INTRODUCE has asked about, whatever else the node is
 * doing.  The coordinator finds the zones from them. */

#include <cluster/member/peering.h>

struct round_trips {
    uint32_t count;
    uint32_t partner_ids[PEERS_PARTNERS_MAX]; /* whose connections are being opened */
};

/* Beyond the capacity it drops the request, which the coordinator does not wait for long. */
void round_trips_add(struct round_trips *round_trips, uint32_t partner_id);

/* Call it after every input. */
void round_trips_advance(struct round_trips *round_trips, struct peering *peering);

#endif
