/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_LINK_TIMER_H
#define NODE_TRAIN_LINK_TIMER_H

/* Carries out TIME_LINK: it rates the direct path to a different node with an echo. */

#include <cluster/member/peering.h>
#include <cluster/runtime/echo.h>

struct link_timer {
    uint32_t partner_id; /* 0: it is idle */
    uint64_t relayed_rtt_ns;
    bool has_sent;
    struct rdt_conn conn;
    struct echo echo;
};

/* Takes TIME_LINK.  false: it names no node. */
bool link_timer_start(struct link_timer *timer, const struct message *head);

/* Either of these may answer the coordinator.  Call the second after every input. */
void link_timer_on_echo(struct link_timer *timer, struct peering *peering,
                        const struct input *input);
void link_timer_advance(struct link_timer *timer, struct peering *peering);

/* Answers a PROBE of the coordinator or of a node.  false: it asks for too many bytes. */
bool link_timer_on_probe(struct uplink *uplink, const struct input *input);

#endif
