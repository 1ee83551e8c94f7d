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
    TICK_MOST_NS = 50000000,
    TICK_WAITS = 4,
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

/* One late wake-up is a stall, and a burst after it would only fill queues. */
static void on_wait_over(struct pacer *pacer, uint64_t late_ns)
{
    if (late_ns > LATE_MOST_NS) {
        if (pacer->tick_waits > 0)
            pacer->tick_ns = late_ns < TICK_MOST_NS ? late_ns : TICK_MOST_NS;
        pacer->tick_waits = TICK_WAITS;
    } else if (pacer->tick_waits > 0 && --pacer->tick_waits == 0) {
        pacer->tick_ns = 0;
    }
}

bool pacer_admits(struct pacer *pacer, uint64_t now_ns)
{
    const bool admits = pacer_budget(pacer, now_ns) > 0;

    if (admits && pacer->is_waiting && pacer->rate_bps > 0)
        on_wait_over(pacer, now_ns - pacer->next_ns);
    pacer->is_waiting = !admits;
    return admits;
}

void pacer_spend(struct pacer *pacer, uint64_t bytes, uint64_t now_ns)
{
    uint64_t made_up;

    if (pacer->rate_bps == 0)
        return;
    made_up = rate_time_of(pacer->rate_bps, pacer->burst_bytes);
    if (made_up < LATE_MOST_NS)
        made_up = LATE_MOST_NS;
    made_up += pacer->tick_ns;
    if (now_ns > made_up && pacer->next_ns < now_ns - made_up)
        pacer->next_ns = now_ns - made_up;
    pacer->next_ns += rate_time_of(pacer->rate_bps, bytes);
}

uint64_t pacer_deadline(const struct pacer *pacer)
{
    return pacer->rate_bps == 0 ? 0 : pacer->next_ns;
}
