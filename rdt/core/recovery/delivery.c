/* SPDX-License-Identifier: MIT */
#include "delivery.h"

#include "rate.h"

#include <assert.h>

enum {
    BULK_BYTES_MIN = 16384, /* about an initial window; less shows only the round trip */
    /* An interval outlasts a scheduler's time slices and the repair of a loss. */
    INTERVAL_MIN_NS = 50000000,
    INTERVAL_MIN_RTTS = 4,
};

static struct delivery_sum plus(struct delivery_sum a, struct delivery_sum b)
{
    return (struct delivery_sum){a.bytes + b.bytes, a.ns + b.ns};
}

static bool is_whole_interval(struct delivery_sum sum, uint64_t rtt_ns)
{
    return sum.bytes >= BULK_BYTES_MIN && sum.ns >= INTERVAL_MIN_NS &&
           sum.ns / INTERVAL_MIN_RTTS >= rtt_ns;
}

static void on_acked(struct delivery *delivery, const struct delivery_event *event)
{
    const bool has_waited = delivery->busy_count > 0 && event->now_ns > delivery->since_ns;
    const struct delivery_sum acked = {event->acked_bytes,
                                       has_waited ? event->now_ns - delivery->since_ns : 0};

    delivery->since_ns += acked.ns;
    delivery->total = plus(delivery->total, acked);
    delivery->unrated = plus(delivery->unrated, acked);
    if (!delivery->is_bulk && delivery->unrated.bytes < BULK_BYTES_MIN)
        return;
    /* Acknowledgements that arrive together stay in the interval that has their time. */
    if (has_waited && is_whole_interval(delivery->newer, event->rtt_ns)) {
        delivery->older = delivery->newer;
        delivery->newer = (struct delivery_sum){0};
    }
    delivery->is_bulk = true;
    delivery->newer = plus(delivery->newer, delivery->unrated);
    delivery->unrated = (struct delivery_sum){0};
}

void delivery_update(struct delivery *delivery, const struct delivery_event *event)
{
    if (event->acked_bytes > 0)
        on_acked(delivery, event);
    if (event->is_busy == event->was_busy)
        return;
    if (event->was_busy) {
        assert(delivery->busy_count > 0);
        delivery->busy_count--;
    } else if (delivery->busy_count++ == 0) {
        delivery->since_ns = event->now_ns;
        delivery->is_bulk = false;
        delivery->unrated = (struct delivery_sum){0};
    }
}

uint64_t delivery_bytes_per_s(const struct delivery *delivery)
{
    const struct delivery_sum recent = plus(delivery->older, delivery->newer);

    return recent.ns > 0 ? rate_per_second(recent.bytes, recent.ns) : 0;
}
