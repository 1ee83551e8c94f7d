/* SPDX-License-Identifier: MIT */
#include "shared_policer.h"

#include "../recovery/rate.h"
#include "cc_model.h"
#include "limiter.h"

#include <string.h>

enum {
    MEMORY_PACKETS = 512, /* a host's counts are halved here */
    MEAN_PACKETS = 128,   /* over which a moving average reaches */
    WAIT_PACKETS = 1024,
    DOUBLINGS_MAX = 6,
    EXPECTED_LOSSES = 16, /* a member is compared with the others whenever it should have had ... */
    FEWEST_LOSSES = 3,    /* ... so many, and leaves with fewer than these ... */
    MOST_LOSSES = 36,     /* ... or more than these */
    EARLY_BURSTS = 8, /* of loss, which the early packets would have had at the late ones' rate */
    SLICE_PACKETS = 16,
    SLICE_NS = 10000000,
    EVIDENCE_SLICES = 6,  /* a start-up or a probe overflows a short queue for less time */
    TOLERATED_LOSSES = 3, /* of a slice, beyond the tolerated share */
    CLEAN_SLICES = 64,    /* without a reduction, after which the policer counts as gone */
    REDUCTIONS_MAX = 64,  /* after which it must be shown again */
    SLOWING_GAIN = 900,   /* this and the others are in thousandths */
    SLOWING_GAIN_MIN = 600,
    REFUTED_GAIN = 350, /* of the proven rate */
    RAISE_STEP = 3,
};

static const uint64_t idle_ns = 10000000000;
static const double heavy_share = 0.08;
/* BBR makes up for no more random loss than this, so a host that loses more is worth a trial. */
static const struct loss_counts flooded = {.packets = 3e6, .lost = 1e6};
/* The factors by which the odds that a late packet is lost must exceed those of an early one. */
static const double odds_of_first_member = 2;
static const double odds_of_further_member = 1.2;
/* A slice may lose the first share, and twice its usual share up to the second. */
static const double tolerated_share = 0.02;
static const double usual_share_max = 0.06;

/* ---------- hosts ---------- */

bool policer_host_is(const struct policer_host *host, const struct rdt_addr *peer)
{
    return host && memcmp(host->ip, peer->ip, sizeof host->ip) == 0;
}

struct policer_host *shared_policer_find(struct shared_policer *p, const struct rdt_addr *peer)
{
    for (uint32_t i = 0; i < p->host_count; i++)
        if (policer_host_is(&p->hosts[i], peer))
            return &p->hosts[i];
    return NULL;
}

static struct policer_host *take_entry(struct shared_policer *p, uint64_t now_ns)
{
    if (p->host_count < SHARED_POLICER_HOSTS)
        return &p->hosts[p->host_count++];
    for (uint32_t i = 0; i < p->host_count; i++)
        if (now_ns > p->hosts[i].used_ns + idle_ns)
            return &p->hosts[i];
    return NULL;
}

struct policer_host *shared_policer_add(struct shared_policer *p, const struct rdt_addr *peer,
                                        uint64_t now_ns)
{
    struct policer_host *host = shared_policer_find(p, peer);

    if (host)
        return host;
    host = take_entry(p, now_ns);
    if (host) {
        *host = (struct policer_host){.used_ns = now_ns};
        memcpy(host->ip, peer->ip, sizeof host->ip);
    }
    return host;
}

/* ---------- evidence ---------- */

static uint64_t slice_ns(uint64_t rtt_ns)
{
    return cc_most(rtt_ns, SLICE_NS);
}

float shared_policer_on_sent(struct shared_policer *p, size_t len, uint64_t rtt_ns, uint64_t now_ns)
{
    if (now_ns > p->load_ns) {
        /* Its square is close to the exponential function, which the core does not link. */
        const double root = 1 + (double)(now_ns - p->load_ns) / (double)slice_ns(rtt_ns) / 2;

        p->load_bytes /= root * root;
        p->load_ns = now_ns;
    }
    p->load_bytes += (double)len;
    return (float)p->load_bytes;
}

static void add_to_slice(struct policer_slice *slice, const struct policer_packet *packet)
{
    const uint64_t from_ns = cc_most(slice->newest_ns, packet->record->sent_ns);

    slice->busy_ns += packet->now_ns - cc_least(from_ns, packet->now_ns);
    slice->newest_ns = packet->now_ns;
    slice->packet_count++;
    if (packet->is_lost)
        slice->lost_count++;
    else
        slice->acked_bytes += packet->wire_bytes;
}

static uint64_t delivery_rate(const struct policer_slice *slice, uint64_t rtt_ns)
{
    return rate_per_second(slice->acked_bytes, cc_most(slice->busy_ns, slice_ns(rtt_ns)));
}

static void add_to_recent(struct policer_slice *recent, const struct policer_packet *packet)
{
    add_to_slice(recent, packet);
    if (recent->packet_count < MEMORY_PACKETS ||
        recent->busy_ns < 2 * (EVIDENCE_SLICES * slice_ns(packet->rtt_ns)))
        return;
    recent->busy_ns /= 2;
    recent->acked_bytes /= 2;
    recent->packet_count /= 2;
    recent->lost_count /= 2;
}

/* Returns false if the packet is no evidence. */
static bool add_evidence(struct policer_host *host, const struct policer_packet *packet)
{
    const double load_bytes = (double)packet->record->load_bytes;
    const double seen = host->early.packets + host->late.packets;
    const bool begins_burst = packet->is_lost && !host->was_lost;

    host->was_lost = packet->is_lost;
    add_to_recent(&host->recent, packet);
    /* A probe follows a loss, so a burst of random loss hits it more often than others. */
    if (packet->record->probe || !packet->is_evidence || load_bytes == 0)
        return false;
    host->mean_load_bytes +=
        (load_bytes - host->mean_load_bytes) / (seen < MEAN_PACKETS ? seen + 1 : MEAN_PACKETS);
    struct loss_counts *counts = load_bytes > host->mean_load_bytes ? &host->late : &host->early;

    *counts = loss_counts_sum(*counts, (struct loss_counts){1, packet->is_lost, begins_burst});
    if (seen >= MEMORY_PACKETS) {
        host->early = loss_counts_half(host->early);
        host->late = loss_counts_half(host->late);
    }
    return true;
}

static bool shows_policer(const struct shared_policer *p, const struct policer_host *host,
                          uint64_t rtt_ns)
{
    const struct policer_slice *recent = &host->recent;
    const struct loss_counts all = loss_counts_sum(host->early, host->late);
    const double odds = p->rate_bytes_per_s > 0 ? odds_of_further_member : odds_of_first_member;

    if (recent->busy_ns < EVIDENCE_SLICES * slice_ns(rtt_ns) ||
        recent->lost_count < heavy_share * recent->packet_count)
        return false;
    if (loss_counts_exceed(all, flooded, 1))
        return true;
    /* Long bursts of random loss can miss a few early packets by chance. */
    return host->early.packets * host->late.bursts >= EARLY_BURSTS * host->late.packets &&
           loss_counts_exceed(host->late, host->early, odds);
}

/* ---------- members and their rate ---------- */

static void leave(struct policer_host *host, bool must_wait)
{
    host->is_member = false;
    host->early = host->late = host->compared = (struct loss_counts){.packets = 0};
    host->recent = (struct policer_slice){.busy_ns = 0};
    if (!must_wait)
        return;
    host->wait_packets = (uint32_t)WAIT_PACKETS << host->doublings;
    if (host->doublings < DOUBLINGS_MAX)
        host->doublings++;
}

static void compare_member(struct shared_policer *p, struct policer_host *host, bool is_lost)
{
    const struct loss_counts packet = {.packets = 1, .lost = is_lost};

    if (host->compared.packets == 0)
        host->total_before = p->total;
    host->compared = loss_counts_sum(host->compared, packet);
    p->total = loss_counts_sum(p->total, packet);
    const double common_share =
        (p->total.lost - host->total_before.lost) / (p->total.packets - host->total_before.packets);
    const double lost = host->compared.lost;

    if (common_share * host->compared.packets < EXPECTED_LOSSES && lost <= MOST_LOSSES)
        return;
    host->compared = (struct loss_counts){.packets = 0};
    if (lost < FEWEST_LOSSES || lost > MOST_LOSSES)
        leave(host, true);
}

static void end_limit(struct shared_policer *p, bool is_refuted)
{
    for (uint32_t i = 0; i < p->host_count; i++)
        if (p->hosts[i].is_member)
            leave(&p->hosts[i], is_refuted);
    p->rate_bytes_per_s = 0;
    p->proven_bytes_per_s = 0;
    p->usual_share = 0;
    p->reduction_count = 0;
}

static void begin_slice(struct shared_policer *p, uint64_t now_ns)
{
    p->slice = (struct policer_slice){.newest_ns = now_ns};
    p->has_held = false;
}

static void begin_raising(struct shared_policer *p, uint64_t now_ns)
{
    begin_slice(p, now_ns);
    p->lossy_bytes_per_s = 0;
    p->changed_ns = now_ns;
    p->clean_count = 0;
    p->raise_count = 0;
}

/* The packets that are still in flight have met an empty bucket, so their loss shows the excess. */
static void slow_down(struct shared_policer *p, const struct policer_packet *packet)
{
    const struct policer_slice *slice = &p->slice;

    if (packet->record->sent_ns <= p->changed_ns) {
        const uint64_t lost = (uint64_t)slice->lost_count * CC_ONE / slice->packet_count;
        const uint64_t gain = cc_most(cc_scaled(SLOWING_GAIN, CC_ONE - lost), SLOWING_GAIN_MIN);

        p->rate_bytes_per_s = cc_scaled(p->lossy_bytes_per_s, gain);
        return;
    }
    p->proven_bytes_per_s = cc_most(p->proven_bytes_per_s, delivery_rate(slice, packet->rtt_ns));
    const uint64_t least_bytes_per_s =
        cc_most(cc_scaled(p->proven_bytes_per_s, REFUTED_GAIN), LIMITER_BITS_PER_S_MIN / 8);

    if (p->rate_bytes_per_s < least_bytes_per_s)
        end_limit(p, true);
    else if (++p->reduction_count >= REDUCTIONS_MAX)
        end_limit(p, false);
    else
        begin_raising(p, packet->now_ns);
}

static bool has_lost_too_much(const struct shared_policer *p)
{
    const double usual_share = p->usual_share < usual_share_max ? p->usual_share : usual_share_max;

    return p->slice.lost_count >=
           TOLERATED_LOSSES + (tolerated_share + 2 * usual_share) * p->slice.packet_count;
}

static void raise_rate(struct shared_policer *p, const struct policer_packet *packet)
{
    p->usual_share += (packet->is_lost - p->usual_share) / MEMORY_PACKETS;
    if (has_lost_too_much(p)) {
        p->lossy_bytes_per_s = p->rate_bytes_per_s;
        p->changed_ns = packet->now_ns;
        slow_down(p, packet);
        return;
    }
    if (p->slice.packet_count < SLICE_PACKETS || p->slice.busy_ns < slice_ns(packet->rtt_ns))
        return;
    if (++p->clean_count >= CLEAN_SLICES) {
        end_limit(p, false);
        return;
    }
    if (p->has_held) {
        const uint64_t gain = CC_ONE + RAISE_STEP * (uint64_t)++p->raise_count;

        p->rate_bytes_per_s = cc_scaled(p->rate_bytes_per_s, gain);
    }
    begin_slice(p, packet->now_ns);
}

static void on_member_packet(struct shared_policer *p, struct policer_host *host,
                             const struct policer_packet *packet)
{
    const bool is_slowing = p->lossy_bytes_per_s > 0;

    /* Only the packets that left at a new rate can judge it. */
    if (!is_slowing && packet->record->sent_ns <= p->changed_ns)
        return;
    add_to_slice(&p->slice, packet);
    compare_member(p, host, packet->is_lost);
    if (is_slowing)
        slow_down(p, packet);
    else
        raise_rate(p, packet);
}

static void join(struct shared_policer *p, struct policer_host *host,
                 const struct policer_packet *packet)
{
    host->is_member = true;
    p->rate_bytes_per_s +=
        cc_most(delivery_rate(&host->recent, packet->rtt_ns), LIMITER_BITS_PER_S_MIN / 8);
    begin_raising(p, packet->now_ns);
}

void shared_policer_on_packet(struct shared_policer *p, struct policer_host *host,
                              const struct policer_packet *packet)
{
    host->used_ns = packet->now_ns;
    if (host->is_member)
        on_member_packet(p, host, packet);
    else if (host->wait_packets > 0)
        host->wait_packets--;
    else if (add_evidence(host, packet) && packet->is_lost &&
             shows_policer(p, host, packet->rtt_ns))
        join(p, host, packet);
}
