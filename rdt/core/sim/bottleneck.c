/* SPDX-License-Identifier: MIT */
#include "bottleneck.h"

enum {
    DEFAULT_MS = 100,
    DEFAULT_BYTES_MIN = 65536,
};

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* a - b, or 0 if that would be negative. */
static uint64_t excess(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static double bytes_in(uint64_t duration_ns, uint64_t bits_per_s)
{
    return (double)duration_ns * (double)bits_per_s / 8e9;
}

uint64_t bottleneck_default_bytes(uint64_t bits_per_s, unsigned ms)
{
    return larger(bits_per_s / (8000 / ms), DEFAULT_BYTES_MIN);
}

bool bottleneck_is_steady(const struct bottleneck *b)
{
    return !b->capacity && b->config.pause_ns == 0;
}

uint64_t bottleneck_link_time(const struct bottleneck *b, uint64_t time_ns)
{
    const uint64_t elapsed_ns = excess(time_ns, b->start_ns) + b->config.offset_ns;
    const uint64_t period_ns = b->config.pause_period_ns;
    const uint64_t running_ns = period_ns - b->config.pause_ns;

    if (b->config.pause_ns == 0)
        return elapsed_ns;
    return elapsed_ns / period_ns * running_ns + smaller(elapsed_ns % period_ns, running_ns);
}

/* The inverse.  The link time of a pause maps to the pause's end. */
static uint64_t caller_time(const struct bottleneck *b, uint64_t link_ns)
{
    uint64_t elapsed_ns = link_ns;

    if (b->config.pause_ns > 0) {
        const uint64_t period_ns = b->config.pause_period_ns;
        const uint64_t pauses = link_ns / (period_ns - b->config.pause_ns);

        elapsed_ns += smaller(pauses, TIMELINE_FAR_NS / period_ns) * b->config.pause_ns;
    }
    return b->start_ns + excess(elapsed_ns, b->config.offset_ns);
}

static uint64_t traced_bytes(const struct bottleneck *b, uint64_t time_ns)
{
    return timeline_bytes_before(b->capacity, bottleneck_link_time(b, time_ns));
}

static uint64_t link_time_between(const struct bottleneck *b, uint64_t from_ns, uint64_t until_ns)
{
    return excess(bottleneck_link_time(b, until_ns), bottleneck_link_time(b, from_ns));
}

static double waiting_bytes(const struct bottleneck *b, uint64_t now_ns)
{
    if (b->capacity)
        return (double)excess(b->used_bytes, traced_bytes(b, now_ns));
    return bytes_in(link_time_between(b, now_ns, b->free_ns), b->steady->rate_bps);
}

static bool take_tokens(struct bottleneck *b, double bytes, uint64_t now_ns)
{
    const uint64_t rate = b->config.police_bits_per_s;
    const double refill = bytes_in(excess(now_ns, b->tokens_ns), rate);
    uint64_t bucket = b->config.bucket_bytes;

    if (bucket == 0)
        bucket = bottleneck_default_bytes(rate, DEFAULT_MS);
    b->spent_tokens = b->spent_tokens > refill ? b->spent_tokens - refill : 0;
    b->tokens_ns = larger(b->tokens_ns, now_ns);
    if (b->spent_tokens + bytes > (double)bucket)
        return false;
    b->spent_tokens += bytes;
    return true;
}

enum admission bottleneck_admit(struct bottleneck *b, const struct rdt_arrival *datagram,
                                uint64_t now_ns)
{
    const struct rdt_link_config *c = b->steady;
    const uint64_t bytes = datagram->len + c->overhead_bytes;
    const bool is_ect = datagram->ecn == 1 || datagram->ecn == 2; /* RFC 3168 */
    const uint64_t limit =
        c->queue_bytes > 0 ? c->queue_bytes : bottleneck_default_bytes(c->rate_bps, DEFAULT_MS);
    const double waiting = waiting_bytes(b, now_ns) + (double)b->held_bytes;
    const double filled = waiting > 0 ? waiting + (double)bytes : 0; /* an idle link takes any */

    if (b->config.police_bits_per_s > 0 && !take_tokens(b, (double)bytes, now_ns))
        return ADMISSION_POLICED;
    if (filled > (double)limit)
        return ADMISSION_FULL;
    b->largest_bytes = larger(b->largest_bytes, bytes);
    if (is_ect && c->ecn_bytes > 0 && filled > (double)c->ecn_bytes)
        return ADMISSION_MARK;
    return ADMISSION_PASS;
}

struct bottleneck_entry bottleneck_entry_of(const struct bottleneck *b,
                                            const struct rdt_arrival *datagram, uint64_t now_ns)
{
    return (struct bottleneck_entry){.arrival_ns = now_ns,
                                     .bytes = datagram->len + b->steady->overhead_bytes,
                                     .bits_per_s = b->steady->rate_bps};
}

uint64_t bottleneck_dequeue_time(const struct bottleneck *b, const struct bottleneck_entry *head)
{
    const uint64_t begin_ns = larger(b->free_ns, head->arrival_ns);
    uint64_t link_ns = bottleneck_link_time(b, begin_ns);

    if (b->capacity) {
        const uint64_t used_bytes = larger(b->used_bytes, traced_bytes(b, head->arrival_ns));

        link_ns = timeline_time_of(b->capacity, used_bytes + smaller(head->bytes, 1));
    }
    return larger(caller_time(b, link_ns), begin_ns);
}

enum codel_verdict bottleneck_dequeue(struct bottleneck *b, const struct bottleneck_entry *head,
                                      bool is_ecn_capable)
{
    b->held_bytes -= head->bytes;
    if (b->config.codel.target_ns == 0)
        return CODEL_PASS;
    const uint64_t dequeue_ns = bottleneck_dequeue_time(b, head);
    const struct codel_sample sample = {.dequeue_ns = dequeue_ns,
                                        .sojourn_ns = dequeue_ns - head->arrival_ns,
                                        .has_backlog = b->held_bytes > b->largest_bytes,
                                        .is_ecn_capable = is_ecn_capable};

    return codel_on_dequeue(&b->codel, &b->config.codel, &sample);
}

uint64_t bottleneck_transmit(struct bottleneck *b, const struct bottleneck_entry *entry)
{
    const uint64_t now_ns = entry->arrival_ns;
    const uint64_t begin_ns = larger(b->free_ns, now_ns);
    uint64_t link_ns = bottleneck_link_time(b, begin_ns);

    if (b->capacity) {
        b->used_bytes = larger(b->used_bytes, traced_bytes(b, now_ns)) + entry->bytes;
        link_ns = timeline_time_of(b->capacity, b->used_bytes);
    } else if (entry->bits_per_s > 0) {
        link_ns += entry->bytes * 8 * 1000000000u / entry->bits_per_s;
    } else if (b->config.pause_ns == 0) {
        return now_ns;
    }
    b->free_ns = larger(caller_time(b, link_ns), begin_ns);
    return b->free_ns;
}

uint64_t bottleneck_capacity(const struct bottleneck *b, uint64_t from_ns, uint64_t until_ns)
{
    const uint64_t running_ns = link_time_between(b, from_ns, until_ns);
    const double policed = bytes_in(excess(until_ns, from_ns), b->config.police_bits_per_s);
    double bytes = 0x1p64;

    if (b->capacity)
        bytes = (double)excess(traced_bytes(b, until_ns), traced_bytes(b, from_ns));
    else if (b->steady->rate_bps > 0)
        bytes = bytes_in(running_ns, b->steady->rate_bps);
    else if (b->config.pause_ns > 0 && running_ns == 0)
        bytes = 0;
    if (b->config.police_bits_per_s > 0 && policed < bytes)
        bytes = policed;
    return bytes < 0x1p64 ? (uint64_t)(bytes + 0.5) : UINT64_MAX;
}
