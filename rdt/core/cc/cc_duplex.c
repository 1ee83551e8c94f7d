/* SPDX-License-Identifier: MIT */
/*
 * Bulk data in both directions of a short path; see cc_duplex.h.
 */
#include "cc_duplex.h"

#include "cc.h"

enum {
    SHORT_RTT_NS = 4000000, /* on longer paths, BBR's two BDP absorb the difference */
    INTERVAL_NS = 8000000,
    FIRST_ESTIMATE_NS = 1000000,
    IDLE_NS = 1000000,
    STARTUP_INTERVALS = 2, /* in which the common rate may still be far below that of the link */
    TRIAL_INTERVALS = 6,
    BACKOFF_FREE = 16, /* intervals */
    BACKOFF_MAX = 128,
    TWO_WAY_RATIO = 32, /* a direction that is slower by more than this carries no bulk data */
    SIMILAR = 667,      /* the lower peak, in thousandths of the higher one */
    PEAK_DECAY = 128,   /* one part in so many per interval */
    SILENCE_DECAY = 8,  /* likewise */
    LAG_DECAY = 128,    /* one part in so many of the acknowledged bytes; this drains the queues */
    LAG_MAX_NS = 4000000,
    QUEUE_NS = 500000,      /* that the window allows in both directions together */
    HEADROOM_BYTES = 24000, /* two ACKs of eight packets each */
    PACING_LEAST = 1020,    /* in thousandths of the common rate */
    PACING_MOST = 1250,
};

static bool is_two_way(const struct cc_duplex_interval *interval)
{
    const bool is_backlogged = interval->limited_bytes <= interval->tx_bytes / 2;

    return is_backlogged && interval->rx_payload_bytes > interval->tx_bytes / TWO_WAY_RATIO;
}

static uint64_t faster_rate(const struct cc_duplex_interval *interval)
{
    return rate_per_second(cc_most(interval->tx_bytes, interval->rx_bytes), interval->busy_ns);
}

static bool is_symmetric(const struct cc_duplex *d)
{
    return cc_least(d->tx_peak, d->rx_peak) >= cc_scaled(cc_most(d->tx_peak, d->rx_peak), SIMILAR);
}

/* One congested interval may be our own start.  More of them mean that others share the link. */
static void update_backoff(struct cc_duplex *d)
{
    if (d->was_congested)
        d->backoff_count = (uint16_t)cc_least(2u * d->backoff_count + BACKOFF_FREE, BACKOFF_MAX);
    else if (d->backoff_count > 0)
        d->backoff_count--;
}

static void end_interval(struct cc_duplex *d)
{
    const uint64_t tx_rate = rate_per_second(d->interval.tx_bytes, d->interval.busy_ns);
    const uint64_t rx_rate = rate_per_second(d->interval.rx_bytes, d->interval.busy_ns);

    d->tx_peak = d->was_congested ? tx_rate : cc_most(d->tx_peak, tx_rate);
    d->rx_peak = cc_most(d->rx_peak, rx_rate);
    d->rate = 0;
    update_backoff(d);
    if (is_two_way(&d->interval)) {
        const bool is_trial = d->trial_count < TRIAL_INTERVALS;

        if (is_trial || is_symmetric(d))
            d->rate = faster_rate(&d->interval);
        if (is_trial)
            d->trial_count++;
        d->tx_peak -= d->tx_peak / PEAK_DECAY;
        d->rx_peak -= d->rx_peak / PEAK_DECAY;
    }
    d->silence_ns -= d->silence_ns / SILENCE_DECAY;
    d->was_congested = false;
    d->interval = (struct cc_duplex_interval){.busy_ns = 0};
}

/* The common rate, but at most twice what our direction has delivered, as in a start-up.  0
 * while congestion forbids sending more than BBR would. */
static uint64_t reachable_rate(const struct cc_duplex *d, const struct cc_model *m)
{
    if (d->was_congested || d->backoff_count > BACKOFF_FREE)
        return 0;
    return cc_least(d->rate, 2 * cc_model_rate(m));
}

void cc_duplex_on_ack(struct cc_duplex *d, const struct cc_model *m, const struct cc_ack *ack)
{
    const uint64_t tx_bytes = ack->sample->acked_bytes;
    const uint64_t rx_bytes = ack->received - d->received;
    const uint64_t rx_payload_bytes = ack->payload_received - d->payload_received;
    const uint64_t elapsed_ns = ack->now_ns - d->acked_ns;
    const bool was_idle = ack->sample->newest_sent_ns > d->acked_ns + IDLE_NS;

    d->received = ack->received;
    d->payload_received = ack->payload_received;
    d->acked_ns = ack->now_ns;
    if (m->min_rtt_ns > SHORT_RTT_NS)
        d->rate = 0;
    if (was_idle || m->min_rtt_ns > SHORT_RTT_NS) {
        d->lag_bytes = 0;
        return;
    }
    d->silence_ns = cc_most(d->silence_ns, ack->silence_ns);
    d->interval.busy_ns += elapsed_ns;
    d->interval.tx_bytes += tx_bytes;
    d->interval.limited_bytes += ack->pending_bytes <= ack->in_flight_before_bytes ? tx_bytes : 0;
    d->interval.rx_bytes += rx_bytes;
    d->interval.rx_payload_bytes += rx_payload_bytes;
    if (d->interval.busy_ns >= INTERVAL_NS)
        end_interval(d);
    else if (d->trial_count == 0 && d->interval.busy_ns >= FIRST_ESTIMATE_NS)
        d->rate = is_two_way(&d->interval) ? faster_rate(&d->interval) : 0;
    d->lag_bytes += rx_bytes;
    d->lag_bytes -= cc_least(d->lag_bytes, tx_bytes + tx_bytes / LAG_DECAY);
    d->lag_bytes = cc_least(d->lag_bytes, rate_bytes_in(reachable_rate(d, m), LAG_MAX_NS));
}

/* With a shorter minimum RTT, no other flow kept a queue.  Where packets come in bursts, as on
 * Wi-Fi, the lag comes from the pauses.  In both cases, yielding would only idle the link. */
uint64_t cc_duplex_yield(const struct cc_duplex *d, const struct cc_model *m)
{
    const bool may_be_shared = m->min_rtt_ns >= QUEUE_NS / 2;
    const bool is_steady = d->silence_ns < QUEUE_NS;

    return may_be_shared && is_steady ? d->lag_bytes : 0;
}

void cc_duplex_on_congestion(struct cc_duplex *d)
{
    d->was_congested = true;
    d->lag_bytes = 0;
}

/* A long round trip alone may be our own queue, which only the bound on the window drains. */
static bool is_behind_others(const struct cc_duplex *d, const struct cc_model *m,
                             uint64_t flight_ns)
{
    const bool has_long_rtt = m->last.rtt_ns != UINT64_MAX && m->last.rtt_ns > 2 * flight_ns;
    const bool has_slowed = d->rate < cc_scaled(cc_most(d->tx_peak, d->rx_peak), SIMILAR);

    return has_long_rtt && (has_slowed || d->backoff_count > 0);
}

uint64_t cc_duplex_window(const struct cc_duplex *d, const struct cc_model *m, uint64_t bytes)
{
    const uint64_t flight_ns = 2 * m->min_rtt_ns + cc_most(QUEUE_NS, 2 * d->silence_ns);

    if (d->rate == 0)
        return bytes;
    if (!is_behind_others(d, m, flight_ns))
        bytes = cc_least(bytes, rate_bytes_in(d->rate, flight_ns) + HEADROOM_BYTES);
    return bytes + d->lag_bytes;
}

uint64_t cc_duplex_pacing(const struct cc_duplex *d, const struct cc_model *m, uint64_t rate)
{
    if (d->rate == 0)
        return rate;
    if (d->trial_count >= STARTUP_INTERVALS)
        rate = cc_least(rate, cc_scaled(cc_most(d->rate, d->tx_peak), PACING_MOST));
    return cc_most(rate, cc_scaled(reachable_rate(d, m), PACING_LEAST));
}
