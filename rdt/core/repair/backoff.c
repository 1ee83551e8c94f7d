/* SPDX-License-Identifier: MIT */
#include "backoff.h"

enum {
    MEMORY_PACKETS = 512, /* the counts are halved here */
    MEASURED_PACKETS = MEMORY_PACKETS / 2,
    STANDING_PACKETS = MEMORY_PACKETS / 4,
    PAUSE_PACKETS = 2048,
    DOUBLINGS_MAX = 4,
    STANDING_QUEUE_NS = 2000000,
};

/* The factors by which the odds of a loss may exceed those of the data, and those before. */
static const double odds_of_repairs = 2;
static const double odds_of_rise = 1.5;
static const struct loss_counts ceiling = {.packets = 1e6, .lost = 2e5};

static bool knows_before(const struct backoff *b)
{
    return b->before.packets >= MEASURED_PACKETS;
}

static bool exceeds_ceiling(const struct backoff *b)
{
    return loss_counts_exceed(loss_counts_sum(b->data, b->repairs), ceiling, 1);
}

/* The shorter of two round trips, of which 0 is unknown. */
static uint64_t shorter(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns == 0 || (b_ns != 0 && b_ns < a_ns) ? b_ns : a_ns;
}

static bool is_link_full(const struct backoff *b, uint64_t min_rtt_ns)
{
    const struct loss_counts all = loss_counts_sum(b->data, b->repairs);
    const bool has_queue =
        shorter(b->least_rtt_ns, b->earlier_rtt_ns) > min_rtt_ns + STANDING_QUEUE_NS;

    if (loss_counts_exceed(b->repairs, b->data, odds_of_repairs))
        return true;
    if (exceeds_ceiling(b)) /* the queue is then the only evidence, so it must have lasted */
        return (has_queue && b->data.packets >= STANDING_PACKETS) ||
               (knows_before(b) && loss_counts_exceed(all, b->before, 1));
    return has_queue && loss_counts_exceed(all, b->before, odds_of_rise);
}

static struct loss_counts *counts_of(struct backoff *b, const struct path_loss *loss,
                                     bool is_repair)
{
    if (!backoff_allows_repairs(b, loss))
        return &b->before;
    return is_repair ? &b->repairs : &b->data;
}

static void add_packet(struct backoff *b, struct loss_counts *counts)
{
    if (b->pause_packets > 0)
        b->pause_packets--;
    if (++counts->packets < MEMORY_PACKETS)
        return;
    *counts = loss_counts_half(*counts);
    if (counts == &b->data) {
        b->earlier_rtt_ns = b->least_rtt_ns;
        b->least_rtt_ns = 0;
    }
    if (counts == &b->repairs && b->doublings > 0) /* so many have done no harm */
        b->doublings--;
}

void backoff_on_acked(struct backoff *b, const struct path_loss *loss, bool is_repair)
{
    if (backoff_allows_repairs(b, loss))
        b->least_rtt_ns = shorter(b->least_rtt_ns, loss->low_ns);
    add_packet(b, counts_of(b, loss, is_repair));
}

void backoff_on_lost(struct backoff *b, const struct path_loss *loss, bool is_repair,
                     uint64_t min_rtt_ns)
{
    struct loss_counts *counts = counts_of(b, loss, is_repair);

    counts->lost++;
    counts->bursts += loss->burst_len == 1 ? 1.0 : 0.0;
    add_packet(b, counts);
    if (counts == &b->before)
        return;
    if (!is_link_full(b, min_rtt_ns)) {
        if (!knows_before(b) && exceeds_ceiling(b))
            b->pause_packets = MEASURED_PACKETS;
        return;
    }
    b->data = b->repairs = (struct loss_counts){.packets = 0};
    b->least_rtt_ns = b->earlier_rtt_ns = 0;
    b->pause_packets = (uint32_t)PAUSE_PACKETS << b->doublings;
    if (b->doublings < DOUBLINGS_MAX)
        b->doublings++;
}
