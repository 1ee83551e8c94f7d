/* SPDX-License-Identifier: MIT */

/* How fast the path delivers. */

#include "rate.h"

#include <assert.h>

enum {
    TRAIN_NS_MIN = 1000000, /* a train's acknowledgements spread over so much */
    TRAIN_SHARE = 16,       /* and over this part of a round trip */
    TRAIN_BYTES = 24000,    /* shorter ones are stretched by jitter, too */
};

static const uint64_t second_ns = 1000000000;

/* ISO C has no 128-bit type. */
uint64_t rate_scale(uint64_t a, uint64_t b, uint64_t c)
{
    uint64_t product;
    uint64_t whole;
    uint64_t rest;

    assert(c > 0);
    if (!__builtin_mul_overflow(a, b, &product))
        return product / c;
    /* Split a by c; what the remainder loses in the shift is under one part in 2^31. */
    if (__builtin_mul_overflow(a / c, b, &whole))
        return UINT64_MAX;
    a %= c;
    while (__builtin_mul_overflow(a, b, &product)) {
        a >>= 1;
        c >>= 1;
    }
    rest = product / c;
    return whole <= UINT64_MAX - rest ? whole + rest : UINT64_MAX;
}

uint64_t rate_per_second(uint64_t bytes, uint64_t ns)
{
    return rate_scale(bytes, second_ns, ns);
}

uint64_t rate_bytes_in(uint64_t rate_bps, uint64_t ns)
{
    return rate_scale(rate_bps, ns, second_ns);
}

uint64_t rate_time_of(uint64_t rate_bps, uint64_t bytes)
{
    return rate_scale(bytes, second_ns, rate_bps);
}

void rate_init(struct rate *rate)
{
    *rate = (struct rate){.delivered = 0};
}

void rate_on_sent(struct rate *rate, struct sent_record *record, uint64_t in_flight_before)
{
    if (in_flight_before == 0) {
        rate->first_sent_ns = record->sent_ns;
        rate->delivered_ns = record->sent_ns;
    }
    if (in_flight_before == 0 || (rate->is_paused && in_flight_before <= record->bytes))
        rate->train =
            (struct rate_train){.begin_ns = record->sent_ns, .delivered = rate->delivered};
    rate->is_paused = false;
    record->first_sent_ns = rate->first_sent_ns;
    record->delivered = rate->delivered;
    record->delivered_ns = rate->delivered_ns;
    record->app_limited = rate->app_limited_until != 0;
}

void rate_on_acked(struct rate *rate, const struct sent_record *record, struct rate_sample *sample,
                   uint64_t arrived_ns)
{
    rate->delivered += record->bytes;
    if (arrived_ns > rate->delivered_ns)
        rate->delivered_ns = arrived_ns;
    sample->acked_bytes += record->bytes;
    if (!sample->has_packet || record->sent_ns < sample->oldest_sent_ns)
        sample->oldest_sent_ns = record->sent_ns;
    if (sample->has_packet && record->seq < sample->newest_seq)
        return;
    sample->has_packet = true;
    sample->newest_seq = record->seq;
    sample->newest_sent_ns = record->sent_ns;
    sample->prior_delivered = record->delivered;
    sample->prior_ns = record->delivered_ns;
    sample->send_elapsed_ns = record->sent_ns - record->first_sent_ns;
    sample->app_limited = record->app_limited;
    rate->first_sent_ns = record->sent_ns;
}

/* The first acknowledgement of a train tells where it begins, but no better than by as much as it
 * may have been held up: behind data of the peer's, say, which those after it found gone. */
static void begin_train(struct rate *rate, const struct rate_sample *sample, uint64_t min_rtt_ns)
{
    struct rate_train *train = &rate->train;
    const uint64_t rtt_ns = rate->delivered_ns - sample->newest_sent_ns;

    train->first_ns = rate->delivered_ns;
    train->first_delivered = rate->delivered;
    train->first_sent_ns = sample->newest_sent_ns;
    train->late_ns = rtt_ns > min_rtt_ns ? rtt_ns - min_rtt_ns : 0;
}

/* A short message is over before a round trip is full, and its bytes by its time say more about the
 * round trip than about the rate.  How far apart its acknowledgements come says it.  Not for lumps:
 * it has to spread over a good part of a round trip, and was not faster than it left. */
static void sample_train(struct rate *rate, struct rate_sample *sample, uint64_t min_rtt_ns)
{
    const struct rate_train *train = &rate->train;
    uint64_t elapsed_ns;
    uint64_t sent_ns;

    if (sample->prior_delivered != train->delivered || sample->newest_sent_ns < train->begin_ns)
        return;
    if (train->first_ns == 0) {
        begin_train(rate, sample, min_rtt_ns);
        return;
    }
    sent_ns = sample->newest_sent_ns - train->first_sent_ns;
    elapsed_ns = rate->delivered_ns - train->first_ns + train->late_ns;
    if (elapsed_ns < sent_ns)
        elapsed_ns = sent_ns;
    if (elapsed_ns < TRAIN_NS_MIN || elapsed_ns < min_rtt_ns / TRAIN_SHARE)
        return;
    sample->train_bytes = rate->delivered - train->first_delivered;
    sample->train_bps = rate_per_second(sample->train_bytes, elapsed_ns);
    sample->is_stretched = sample->train_bytes >= TRAIN_BYTES &&
                           rate->delivered_ns - train->first_ns > sent_ns + sent_ns / 4;
}

void rate_finish(struct rate *rate, struct rate_sample *sample, uint64_t min_rtt_ns)
{
    uint64_t ack_elapsed_ns;

    if (rate->app_limited_until != 0 && rate->delivered > rate->app_limited_until)
        rate->app_limited_until = 0;
    if (!sample->has_packet)
        return;
    ack_elapsed_ns = rate->delivered_ns - sample->prior_ns;
    sample->interval_ns =
        ack_elapsed_ns > sample->send_elapsed_ns ? ack_elapsed_ns : sample->send_elapsed_ns;
    sample_train(rate, sample, min_rtt_ns);
    sample->rate_bps = sample->train_bps;
    /* Shorter than any round trip: acknowledgements that came in a lump, no measure of the path. */
    if (sample->interval_ns == 0 || sample->interval_ns < min_rtt_ns)
        return;
    sample->rate_bps =
        rate_per_second(rate->delivered - sample->prior_delivered, sample->interval_ns);
    if (sample->rate_bps < sample->train_bps)
        sample->rate_bps = sample->train_bps;
}

void rate_on_app_limited(struct rate *rate, uint64_t in_flight_bytes)
{
    rate->is_paused = true;
    rate->app_limited_until = rate->delivered + in_flight_bytes;
    if (rate->app_limited_until == 0)
        rate->app_limited_until = 1;
}
