/* SPDX-License-Identifier: MIT */
#include "queue_limit.h"

enum {
    ROUND_TRIPS = 8,
    INTERVAL_MIN_NS = 10000000,
    DECAY = 4, /* an update takes at most this part away, since deliveries come in bursts */
};

void queue_limit_init(struct queue_limit *limit, uint64_t fixed_bytes)
{
    *limit = (struct queue_limit){.bytes = fixed_bytes > 0 ? fixed_bytes : QUEUE_LIMIT_MIN,
                                  .due_ns = fixed_bytes > 0 ? UINT64_MAX : 0};
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

void queue_limit_update(struct queue_limit *limit, const struct queue_sample *sample)
{
    if (sample->now_ns < limit->due_ns)
        return;
    if (limit->due_ns > 0) {
        const double bytes_per_ns = (double)(sample->delivered_bytes - limit->sampled_bytes) /
                                    (double)(sample->now_ns - limit->sampled_ns);
        const double wanted = bytes_per_ns * (double)sample->rtt_min_ns * ROUND_TRIPS;
        const uint64_t least = larger(limit->bytes - limit->bytes / DECAY, QUEUE_LIMIT_MIN);

        limit->bytes = wanted < QUEUE_LIMIT_MAX ? larger((uint64_t)wanted, least) : QUEUE_LIMIT_MAX;
    }
    limit->sampled_ns = sample->now_ns;
    limit->sampled_bytes = sample->delivered_bytes;
    limit->due_ns = sample->now_ns + larger(sample->rtt_min_ns, INTERVAL_MIN_NS);
}
