/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_DELIVERY_H
#define RDT_CORE_DELIVERY_H

/*
 * The delivery rate that the statistics report, for one connection or for a whole endpoint.
 *
 * DESIGN: it is acknowledged message bytes divided by busy time, during which any message was
 * unacknowledged.  The samples of rate.h serve congestion control instead: they include headers and
 * retransmissions, and those of connections that take turns on one link cannot be added up.
 *
 * Time is counted only together with the bytes that end it.  A reading between two
 * acknowledgements therefore does not lower the rate.
 */

#include <stdbool.h>
#include <stdint.h>

struct delivery_sum {
    uint64_t bytes, ns;
};

/* Starts zeroed. */
struct delivery {
    uint32_t busy_count; /* connections with unacknowledged messages */
    bool is_bulk;        /* this busy period has delivered enough to show a rate */
    uint64_t since_ns;   /* the start of the busy period, or its latest acknowledgement */
    struct delivery_sum total;
    struct delivery_sum unrated;      /* of this busy period, until is_bulk */
    struct delivery_sum older, newer; /* the two intervals of the recent rate */
};

/* What has changed on one connection. */
struct delivery_event {
    uint64_t now_ns, rtt_ns;
    uint64_t acked_bytes;
    bool was_busy, is_busy;
};

void delivery_update(struct delivery *delivery, const struct delivery_event *event);

/* The recent rate, or 0 if there has been no bulk data. */
uint64_t delivery_bytes_per_s(const struct delivery *delivery);

#endif
