/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_GROUP_DELIVERIES_H
#define CLUSTER_GROUP_DELIVERIES_H

/* The transport's delivery counters (rdt_conn_stats(3)), or their growth between two readings. */

#include <rdt/rdt.h>

struct deliveries {
    uint64_t bytes, taken_ns;
};

static inline struct deliveries deliveries_of(struct rdt_stats stats)
{
    return (struct deliveries){stats.payload_delivered, stats.delivery_ns};
}

static inline struct deliveries deliveries_plus(struct deliveries a, struct deliveries b)
{
    return (struct deliveries){a.bytes + b.bytes, a.taken_ns + b.taken_ns};
}

/* A connection that has closed reads as zero, and then nothing has been delivered since. */
static inline struct deliveries deliveries_since(struct deliveries now, struct deliveries before)
{
    if (now.bytes < before.bytes || now.taken_ns < before.taken_ns)
        return (struct deliveries){0};
    return (struct deliveries){now.bytes - before.bytes, now.taken_ns - before.taken_ns};
}

/* 0: nothing was timed. */
static inline double deliveries_bytes_per_s(struct deliveries deliveries)
{
    if (deliveries.taken_ns == 0)
        return 0;
    return 1e9 * (double)deliveries.bytes / (double)deliveries.taken_ns;
}

/* The same for a single burst, whose time includes a round trip whatever its length. */
static inline double deliveries_burst_bytes_per_s(struct deliveries burst, uint64_t rtt_ns)
{
    enum { CORRECTION_MAX = 8 }; /* the round trip may be known too long */
    const uint64_t least_ns = burst.taken_ns / CORRECTION_MAX + 1;

    burst.taken_ns = burst.taken_ns > least_ns + rtt_ns ? burst.taken_ns - rtt_ns : least_ns;
    return deliveries_bytes_per_s(burst);
}

#endif
