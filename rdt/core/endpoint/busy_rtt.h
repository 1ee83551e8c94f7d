/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_BUSY_RTT_H
#define RDT_CORE_BUSY_RTT_H

/*
 * The shortest round trip among an endpoint's connections that have carried messages in the last
 * second or two.  The driver derives from it how long arrivals may wait in the socket.
 */

#include <stdbool.h>
#include <stdint.h>

struct rdt_endpoint;

enum { BUSY_RTT_PERIOD_NS = 1000000000 };

/* Starts zeroed. */
struct busy_rtt {
    uint64_t period_end_ns;
    uint64_t current_ns, previous_ns; /* the minimum in this period, and in the one before */
};

/* A connection carries messages.  Its round trip is 0 if unknown, and then counts as short. */
static inline void busy_rtt_sample(struct busy_rtt *busy, uint64_t rtt_ns, uint64_t now_ns)
{
    if (now_ns >= busy->period_end_ns) {
        const bool was_busy =
            busy->period_end_ns > 0 && now_ns - busy->period_end_ns < BUSY_RTT_PERIOD_NS;

        busy->previous_ns = was_busy ? busy->current_ns : rtt_ns;
        busy->current_ns = rtt_ns;
        busy->period_end_ns = now_ns + BUSY_RTT_PERIOD_NS;
    } else if (rtt_ns < busy->current_ns) {
        busy->current_ns = rtt_ns;
    }
}

static inline uint64_t busy_rtt_ns(const struct busy_rtt *busy)
{
    return busy->current_ns < busy->previous_ns ? busy->current_ns : busy->previous_ns;
}

/* 0: unknown. */
uint64_t endpoint_busy_rtt_ns(const struct rdt_endpoint *ep);

#endif
