/* SPDX-License-Identifier: MIT */
#include "link_rate.h"

enum { FAR_FACTOR = 2, SLOW_EXCHANGES = 5 };

/* The time of a small exchange is latency, unless it is far longer than a round trip and than a
 * wait for a CPU.  A compressed gradient on a slow link is such a case. */
enum { LARGE_BYTES = 1 << 18, SMALL_BYTES_MIN = 1 << 13, ROUND_TRIPS_MIN = 5 };
static const double small_time_min_ns = 50e6;
static const double waited_part_min = 0.05; /* with overlap, most is sent before the wait begins */

/* The messages to a peer that has left end in no time, and a report must stay valid even then. */
static const uint64_t bytes_per_s_max = UINT64_C(1) << 40;

void link_rate_set(struct link_rate *rate, uint64_t bytes_per_s)
{
    *rate = (struct link_rate){.bytes_per_s =
                                   bytes_per_s < bytes_per_s_max ? bytes_per_s : bytes_per_s_max};
}

static bool is_far_slower(const struct link_rate *rate, struct link_sample sample)
{
    return FAR_FACTOR * sample.bytes_per_s < rate->bytes_per_s;
}

uint64_t link_rate_rtt_ns(const struct link_rate *rate, struct link_sample sample)
{
    const bool has_grown = rate->rtt_ns > 0 && rate->rtt_ns < sample.rtt_ns;

    return has_grown && is_far_slower(rate, sample) ? rate->rtt_ns : sample.rtt_ns;
}

static double taken_ns(struct link_sample sample)
{
    return 1e9 * (double)sample.bytes / (double)sample.bytes_per_s;
}

/* The member that is served first hardly waits even on a slow link, and which one that is varies.
 * So the waits of slow exchanges in a row are judged together. */
static double spare_wait_ns(const struct link_rate *rate, struct link_sample sample)
{
    return rate->spare_wait_ns + (double)sample.wait_ns - waited_part_min * taken_ns(sample);
}

static bool shows_rate(const struct link_rate *rate, struct link_sample sample)
{
    if (sample.is_lower_bound || sample.bytes < SMALL_BYTES_MIN || sample.bytes_per_s == 0)
        return false;
    const bool is_long = taken_ns(sample) > small_time_min_ns &&
                         taken_ns(sample) > ROUND_TRIPS_MIN * (double)sample.rtt_ns;
    /* Otherwise only the acknowledgements may have been late. */
    const bool has_held_up_exchange = spare_wait_ns(rate, sample) > 0;

    return sample.bytes >= LARGE_BYTES || (is_long && has_held_up_exchange);
}

void link_rate_on_exchange(struct link_rate *rate, struct link_sample sample)
{
    const uint64_t known = rate->bytes_per_s, seen = sample.bytes_per_s;

    sample.rtt_ns = link_rate_rtt_ns(rate, sample);
    if (!shows_rate(rate, sample)) {
        if (known > 0 && (seen > known || sample.bytes >= SMALL_BYTES_MIN))
            link_rate_set(rate, seen > known ? seen : known);
    } else if (seen > FAR_FACTOR * known) {
        link_rate_set(rate, seen);
    } else if (!is_far_slower(rate, sample)) {
        link_rate_set(rate, (3 * known + seen) / 4);
    } else {
        rate->spare_wait_ns = spare_wait_ns(rate, sample);
        if (rate->slow_count > 0 && seen > rate->slow_bytes_per_s)
            rate->slow_bytes_per_s = seen;
        if (++rate->slow_count == SLOW_EXCHANGES)
            link_rate_set(rate, rate->slow_bytes_per_s);
    }
    rate->rtt_ns = sample.rtt_ns;
}
