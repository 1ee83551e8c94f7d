/* SPDX-License-Identifier: MIT */
#ifndef TESTS_RDT_FLOW_H
#define TESTS_RDT_FLOW_H

/*
 * Senders that always have something to send, a receiver for each that acknowledges, a simulated
 * link that they share, one back for each, and virtual time: the modules below a connection in a
 * closed loop.
 */

#include <rdt/link.h>

#include "rdt/core/cc/cc.h"

struct flow_config {
    const char *forward; /* impairments, as rdt_link_parse reads them */
    const char *back;
    enum rdt_cc algorithm;
    uint64_t fixed_window;
    uint64_t start_ns; /* sends nothing before; the clock starts at a second */
    uint64_t duration_ns;
    uint64_t measure_from_ns; /* start-up is left out */
    uint64_t black_from_ns;   /* nothing gets through either way */
    uint64_t black_until_ns;
    uint64_t peer_bytes_per_s; /* of data from the peer, on a way back without a queue */
    bool peer_keeps_level; /* instead, it sends as much as it receives, as with an equal window */
    uint64_t seed;
};

struct flow_result { /* between measure_from_ns and duration_ns */
    uint64_t received_bytes;
    uint64_t sent_bytes;
    uint64_t declared_lost;
    uint64_t spurious;
    uint64_t sent_packets;
    uint64_t overflowed; /* dropped by the forward link's queue */
    double received_bps; /* bytes a second */
    uint64_t cwnd_bytes;
    uint64_t smoothed_rtt_ns; /* at the end */
    uint64_t rtt_max_ns;
    uint32_t loss_packets; /* thresholds at the end */
};

/* Bytes a second that a link of so many bits a second carries in datagrams of 1452 bytes, which is
 * what flows send. */
static inline double flow_possible_bps(double bits)
{
    return bits / 8 * 1452 / 1480;
}

struct flow_result flow_run(const struct flow_config *config);

enum { FLOW_MAX = 4 };

/* Several senders over one forward link: that of the first, whose times hold for all but
 * start_ns.  `overflowed` counts everybody's. */
void flow_run_all(const struct flow_config *configs, unsigned count, struct flow_result *results);

#endif
