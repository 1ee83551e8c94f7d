/* SPDX-License-Identifier: MIT */
#ifndef NETEM_ZONE_H
#define NETEM_ZONE_H

/*
 * The link that several nodes share to reach the rest of the network.  Its settings apply in full
 * to each direction, unless down.KEY= describes the one that enters the zone.  No clock.
 */

#include "history.h"
#include "settings.h"

enum zone_direction { ZONE_OUT, ZONE_IN, ZONE_DIRECTIONS };

/* Starts zeroed, and must be configured before any other call. */
struct zone {
    struct zone_path {
        struct rdt_link *link;
        uint64_t delivered_bytes; /* since the last sample */
        struct history history;
    } paths[ZONE_DIRECTIONS];
    uint32_t mtu; /* 0: packets of any size pass */
    struct outages outages;
    uint64_t outages_ns; /* the start of their schedule */
    uint64_t outage_dropped;
    uint64_t too_big;
};

/* Keeps the counters and the packets in flight.  The two directions take the random streams
 * `stream` and `stream + 1`. */
void zone_configure(struct zone *zone, const struct settings *settings, int stream,
                    uint64_t now_ns);
void zone_close(struct zone *zone);

/* Copies the packet, or drops and counts it. */
void zone_put(struct zone *zone, enum zone_direction direction, const struct rdt_arrival *packet,
              uint64_t now_ns);

/* As rdt_link_next. */
bool zone_next(struct zone *zone, enum zone_direction direction, uint64_t now_ns,
               struct rdt_arrival *out);

/* When the next packet is due, and in which direction.  UINT64_MAX: the link is empty. */
uint64_t zone_deadline(const struct zone *zone, enum zone_direction *direction);

/* Adds the time from `since_ns` to `now_ns` to the history of both directions. */
void zone_sample(struct zone *zone, uint64_t since_ns, uint64_t now_ns);

/* Writes one line of counters, and returns what snprintf does. */
int zone_report(const struct zone *zone, int idx, char *text, size_t cap);

#endif
