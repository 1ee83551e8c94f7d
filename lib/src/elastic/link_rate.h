/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_LINK_RATE_H
#define LIB_ELASTIC_LINK_RATE_H

/*
 * DESIGN: follows a link's rate from exchange to exchange.  A busy CPU at either end can make an
 * exchange slow, but never fast.  So a far higher rate is believed at once, and a far lower one
 * only after several exchanges in a row.  A moving average alone would need dozens of exchanges to
 * follow a link that has become a hundred times slower.
 */

#include <stdbool.h>
#include <stdint.h>

/* Starts zeroed. */
struct link_rate {
    uint64_t bytes_per_s;      /* 0: not measured */
    uint32_t slow_count;       /* of the latest exchanges that were far slower than that */
    uint64_t slow_bytes_per_s; /* the best of those but the first, which may predate the change */
    double spare_wait_ns;      /* their waits, beyond what they needed to count as slow */
    uint64_t rtt_ns; /* from before those, since a queue inflates even the shortest round trip */
};

/* What a member has delivered during one exchange. */
struct link_sample {
    uint64_t bytes, bytes_per_s, rtt_ns;
    uint64_t wait_ns;    /* of the exchange, once all members had started it */
    bool is_lower_bound; /* the member did not keep the link busy */
};

/* Starts again from the result of a probe or a transfer, or from 0. */
void link_rate_set(struct link_rate *rate, uint64_t bytes_per_s);

/* The sample's round trip, without the queue of a link that has just slowed down. */
uint64_t link_rate_rtt_ns(const struct link_rate *rate, struct link_sample sample);

void link_rate_on_exchange(struct link_rate *rate, struct link_sample sample);

#endif
