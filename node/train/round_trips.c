/* SPDX-License-Identifier: MIT */
#include <node/train/round_trips.h>

void round_trips_add(struct round_trips *round_trips, uint32_t partner_id)
{
    if (round_trips->count < PEERS_PARTNERS_MAX)
        round_trips->partner_ids[round_trips->count++] = partner_id;
}

void round_trips_advance(struct round_trips *round_trips, struct peering *peering)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < round_trips->count; i++) {
        struct message answer = {.kind = MSG_LINK_TIMED,
                                 .link_timed.partner_id = round_trips->partner_ids[i]};
        struct rdt_conn conn;
        const enum peering_path path =
            peering_path_to(peering, answer.link_timed.partner_id, &conn);

        if (path == PATH_DIRECT)
            answer.link_timed.rtt_ns = step_conn_stats(peering->uplink->ep, conn).rtt_min_ns;
        if (path == PATH_PENDING)
            round_trips->partner_ids[kept++] = answer.link_timed.partner_id;
        else
            uplink_send(peering->uplink, answer);
    }
    round_trips->count = kept;
}
