/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_PROBE_H
#define LIB_ELASTIC_PROBE_H

/*
 * Measures the rate to one peer before the first exchange, by sending it padding for half a second
 * usually.  The number of messages in flight doubles with each round trip, so a slow link is not
 * left with a long queue.  The rate is that of the later acknowledgements, after the transport has
 * found its own.  If a single pause took most of the time, or many round trips of a short probe, a
 * machine has stalled, and the probe is repeated.  A relayed path gets two seconds, because a TCP
 * stream on it starts slowly too. So does a path that has carried only a few messages.
 */

#include "peer_message.h"

/* Zeroed, it is not running. */
struct probe {
    uint32_t rank;
    uint64_t limit, sent; /* messages */
    uint64_t began_ns, end_ns, slow_start_end_ns;
    /* Taken whenever the acknowledged messages have doubled.  The older one starts the measurement.
     */
    struct probe_mark {
        uint64_t acknowledged;
        struct deliveries delivered;
    } older, newer;
    uint64_t acknowledged, acknowledged_ns; /* messages, and when the latest was */
    uint64_t longest_pause_ns, rtt_ns;
    uint32_t repeats;
    uint64_t best_bps; /* of the earlier attempts */
};

/* It sends no more than `len` bytes, unless those are too few to measure or to end slow start. */
void probe_start(struct probe *probe, uint32_t rank, uint64_t len);
bool probe_is_running(const struct probe *probe);

/* Whether it runs on a path so long that slow start decides its result.  Data in the opposite
 * direction would delay its acknowledgements, and with them that start. */
bool probe_needs_idle_path(const struct probe *probe, struct peering *peering);

/* Returns the rate in bytes a second when it ends, and otherwise 0. */
uint64_t probe_advance(struct probe *probe, struct peering *peering);

/* Returns the shortest round trip to a peer.  For a relayed path it is an estimate. */
uint64_t probe_rtt_ns(const struct uplink *uplink, const struct peer *peer);

#endif
