/* SPDX-License-Identifier: MIT */

/*
 * Spreads packets over time.
 *
 * DESIGN: a burst enters the queue of a slower link at once.  With bursts of half a round trip, a
 * queue of half a BDP overflows although it is empty most of the time - and so the round trips do
 * not show it, and its losses look like the path's own.  A tenth costs few more system calls.
 */

#include "pacer.h"

#include "../recovery/rate.h"

enum {
    BURST_MOST_NS = 500000,
    LATE_MOST_NS = 1500000,  /* what a late timer may make up for */
    BURST_LEAST_NS = 200000, /* a timer is no more exact */
    BURST_RTT = 10,          /* one part in so many */
    BURST_DATAGRAMS = 2,     /* more overflow the short queue of a slow link */
    OWED_BURSTS = 4,
};

void pacer_init(struct pacer *pacer)
{
    *pacer = (struct pacer){.rate_bps = 0};
}

void pacer_set(struct pacer *pacer, const struct pacer_config *config, uint64_t now_ns)
{
    const uint64_t low = BURST_DATAGRAMS * (uint64_t)config->datagram_bytes;
    uint64_t burst_ns = config->rtt_ns / BURST_RTT;
    uint64_t burst;
    uint64_t latest_ns;

    pacer->rate_bps = config->rate_bps;
    if (pacer->rate_bps == 0)
        return;
    if (burst_ns > BURST_MOST_NS)
        burst_ns = BURST_MOST_NS;
    if (burst_ns < BURST_LEAST_NS)
        burst_ns = BURST_LEAST_NS;
    burst = rate_bytes_in(pacer->rate_bps, burst_ns);
    if (burst > config->train_bytes)
        burst = config->train_bytes;
    pacer->burst_bytes = burst > low ? burst : low;
    latest_ns = now_ns + rate_time_of(pacer->rate_bps, OWED_BURSTS * pacer->burst_bytes);
    if (pacer->next_ns > latest_ns)
        pacer->next_ns = latest_ns;
}

uint64_t pacer_budget(const struct pacer *pacer, uint64_t now_ns)
{
    if (pacer->rate_bps == 0)
        return UINT64_MAX;
    return now_ns >= pacer->next_ns ? pacer->burst_bytes : 0;
}

void pacer_spend(struct pacer *pacer, uint64_t bytes, uint64_t now_ns)
{
    uint64_t made_up;

    if (pacer->rate_bps == 0)
        return;
    made_up = rate_time_of(pacer->rate_bps, pacer->burst_bytes);
    if (made_up < LATE_MOST_NS)
        made_up = LATE_MOST_NS;
    if (now_ns > made_up && pacer->next_ns < now_ns - made_up)
        pacer->next_ns = now_ns - made_up;
    pacer->next_ns += rate_time_of(pacer->rate_bps, bytes);
}

uint64_t pacer_deadline(const struct pacer *pacer)
{
    return pacer->rate_bps == 0 ? 0 : pacer->next_ns;
}
