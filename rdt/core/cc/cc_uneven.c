/* SPDX-License-Identifier: MIT */
/*
 * Paths that deliver unevenly; see cc_uneven.h.
 */
#include "cc_uneven.h"

#include "cc.h"

enum {
    MS = 1000000,
    JUMP_MAX_NS = 50 * MS,       /* that one jump counts for */
    ACTIVE_NS = 2 * JUMP_MAX_NS, /* so it takes at least three */
    INACTIVE_NS = 2 * MS,
    JUMP_RTT_PART = 3,     /* other flows in a long queue cause jumps of up to this part of it */
    THINNED_BYTES = 36000, /* that an ACK covers on a steady path if the one before was lost */
    TWO_WAY_RATIO = 8,     /* a peer that sends less by this factor sends no bulk data */
    MEAN_NS = 200 * MS,    /* the mean rate's memory, or two round trips */
    PEAK_GAIN = 1500,      /* in thousandths of the mean; a higher peak rate is out of date */
    CREDIBLE_GAIN = 2000,  /* the same with large bunches, which make the mean vary more */
    QUEUE_NS = 30 * MS,    /* in the target, but within these thousandths of the minimum RTT: */
    QUEUE_RTT_LEAST = 750,
    QUEUE_RTT_MOST = 2000,
    HEADROOM_BYTES = 12000,      /* in the target, for packets whose ACK the peer delays */
    HEADROOM_LEAST_BYTES = 3000, /* a slow link gets only this, */
    HEADROOM_NS = 15 * MS,       /* and what it carries in this time */
    CORRECTION_NS = 50 * MS,     /* to reach the target, or one round trip */
    SLOWEST_GAIN = 500,          /* of the mean; it holds until the next ACK, however late */
    BUNCH_GAIN = 1500,           /* a bunch is at most one window, so this lets the window grow */
    BUNCHES_MAX_NS = 300 * MS,   /* at the mean rate; this much is queued if the link stops */
    BUNCH_MEMORY_NS = 1000 * MS,
    OVERFLOW_SHARE = 30,    /* an overflow loses so many thousandths of a round, */
    OVERFLOW_DATAGRAMS = 2, /* and more datagrams than these */
    LOSSY_PPM = 5000,       /* with more random loss, a round can look congested by chance */
};

static const uint64_t memory_ns = 4000000000;      /* of jumps */
static const uint64_t suspension_ns = 15000000000; /* CUBIC fills a queue again within it */

static uint64_t excess(uint64_t value, uint64_t over)
{
    return value > over ? value - over : 0;
}

/* Approximates an exponential decay with the time constant `over_ns`. */
static uint64_t faded(uint64_t value, uint64_t elapsed_ns, uint64_t over_ns)
{
    return rate_scale(value, over_ns, over_ns + elapsed_ns);
}

/* How much longer this ACK's oldest packet took than the previous ACK's newest one, beyond what a
 * steady path explains. */
static uint64_t jump_ns(const struct cc_uneven *u, const struct cc_model *m,
                        const struct cc_ack *ack)
{
    const uint64_t previous_rtt_ns = cc_most(excess(u->acked_ns, u->sent_ns), m->min_rtt_ns);
    const uint64_t rtt_ns = ack->now_ns - cc_most(ack->sample->oldest_sent_ns, u->sent_ns);
    const uint64_t by_others_ns = u->is_active ? 0 : previous_rtt_ns / JUMP_RTT_PART;
    const uint64_t usual_ns = cc_most(CC_LUMP_MAX_NS, by_others_ns);
    const uint64_t rise_ns = excess(rtt_ns, previous_rtt_ns + usual_ns);
    const uint64_t bytes = cc_least(ack->sample->acked_bytes + ack->lost_bytes, THINNED_BYTES);

    if (rise_ns == 0)
        return 0;
    const uint64_t late_ns = excess(rise_ns, rate_time_of(cc_model_rate(m), bytes));
    const uint64_t spacing_ns = rate_time_of(cc_model_rate(m), THINNED_BYTES);

    if (u->peer_bytes <= u->own_bytes / TWO_WAY_RATIO)
        return late_ns;
    /* The ACK may have waited behind the peer's own data.  Only a silence shows a bunch then, and
     * on a slow path not even that. */
    return spacing_ns > JUMP_MAX_NS ? 0 : cc_least(late_ns, excess(ack->silence_ns, spacing_ns));
}

/* The application's idle time does not count, and a long pause counts only as a short one. */
static void update_mean(struct cc_uneven *u, const struct cc_model *m, const struct cc_ack *ack)
{
    const uint64_t over_ns = cc_most(MEAN_NS, 2 * m->min_rtt_ns);
    const uint64_t due_ns = ack->sample->oldest_sent_ns + m->min_rtt_ns;
    const uint64_t from_ns = ack->sample->app_limited ? cc_most(u->acked_ns, due_ns) : u->acked_ns;
    const uint64_t busy_ns = cc_least(excess(ack->now_ns, from_ns), over_ns);

    u->mean_bytes = faded(u->mean_bytes, busy_ns, over_ns) + ack->sample->acked_bytes;
    u->mean_ns = faded(u->mean_ns, busy_ns, over_ns) + busy_ns;
}

void cc_uneven_on_ack(struct cc_uneven *u, const struct cc_model *m, const struct cc_ack *ack,
                      bool is_draining)
{
    const uint64_t elapsed_ns = excess(ack->now_ns, u->acked_ns);

    if (u->acked_ns > 0 && cc_model_rate(m) > 0) {
        const uint64_t received = ack->payload_received - u->payload_received;

        u->own_bytes = faded(u->own_bytes, elapsed_ns, memory_ns) + ack->sample->acked_bytes;
        u->peer_bytes = faded(u->peer_bytes, elapsed_ns, memory_ns) + received;
        u->late_ns = faded(u->late_ns, elapsed_ns, memory_ns);
        u->late_ns += cc_least(jump_ns(u, m, ack), JUMP_MAX_NS);
        u->is_uneven = u->late_ns > (u->is_uneven ? INACTIVE_NS : ACTIVE_NS);
        u->is_active = u->is_uneven && ack->now_ns >= u->suspended_until_ns;
        u->bunch_bytes =
            cc_most(faded(u->bunch_bytes, elapsed_ns, BUNCH_MEMORY_NS), m->early_bytes);
        if (!is_draining)
            update_mean(u, m, ack);
    }
    u->acked_ns = ack->now_ns;
    u->payload_received = ack->payload_received;
    u->sent_ns = cc_most(u->sent_ns, ack->sample->newest_sent_ns);
}

void cc_uneven_on_congestion(struct cc_uneven *u, const struct cc_tally *round,
                             const struct cc_noise *noise)
{
    const bool is_suspended = u->acked_ns < u->suspended_until_ns;
    const bool has_little_noise = cc_noise_is_known(noise) && noise->ppm < LOSSY_PPM;
    const bool is_overflow =
        has_little_noise && cc_tally_share(round) >= OVERFLOW_SHARE &&
        round->lost_bytes > OVERFLOW_DATAGRAMS * (uint64_t)noise->datagram_bytes;

    if (is_overflow || is_suspended)
        u->suspended_until_ns = u->acked_ns + suspension_ns;
}

static uint64_t mean_rate(const struct cc_uneven *u, const struct cc_model *m)
{
    if (u->mean_ns == 0)
        return cc_model_rate(m);
    return cc_least(rate_per_second(u->mean_bytes, u->mean_ns), cc_model_rate(m));
}

static uint64_t peak_rate(const struct cc_model *m, uint64_t mean)
{
    return cc_least(cc_model_rate(m), cc_scaled(mean, PEAK_GAIN));
}

static uint64_t headroom_bytes(uint64_t mean)
{
    return cc_least(HEADROOM_LEAST_BYTES + rate_bytes_in(mean, HEADROOM_NS), HEADROOM_BYTES);
}

static uint64_t target_bytes(const struct cc_model *m, uint64_t mean)
{
    const uint64_t least_ns = cc_scaled(m->min_rtt_ns, QUEUE_RTT_LEAST);
    const uint64_t most_ns = cc_scaled(m->min_rtt_ns, QUEUE_RTT_MOST);
    const uint64_t queue_ns = cc_most(least_ns, cc_least(QUEUE_NS, most_ns));
    const uint64_t bdp = rate_bytes_in(peak_rate(m, mean), m->min_rtt_ns);

    return bdp + rate_bytes_in(mean, queue_ns) + headroom_bytes(mean);
}

static bool has_large_bunches(const struct cc_uneven *u, const struct cc_model *m)
{
    return u->bunch_bytes > rate_bytes_in(cc_model_rate(m), CC_LUMP_MAX_NS) + THINNED_BYTES;
}

uint64_t cc_uneven_rate(const struct cc_uneven *u, const struct cc_model *m,
                        uint64_t in_flight_bytes)
{
    const uint64_t mean = mean_rate(u, m);
    const uint64_t target = target_bytes(m, mean);
    const uint64_t within_ns = cc_most(CORRECTION_NS, m->min_rtt_ns);
    const uint64_t faster = rate_per_second(excess(target, in_flight_bytes), within_ns);
    const uint64_t slower = rate_per_second(excess(in_flight_bytes, target), within_ns);
    const uint64_t slowest = cc_most(cc_scaled(mean, SLOWEST_GAIN), 1);

    if (has_large_bunches(u, m) && cc_model_rate(m) <= cc_scaled(mean, CREDIBLE_GAIN))
        return cc_model_rate(m);
    if (in_flight_bytes < target)
        return cc_most(mean + faster, peak_rate(m, mean));
    return cc_most(excess(mean, slower), slowest);
}

uint64_t cc_uneven_window(const struct cc_uneven *u, const struct cc_model *m, uint64_t bytes)
{
    if (!u->is_active)
        return bytes;
    const uint64_t mean = mean_rate(u, m);
    const uint64_t target = target_bytes(m, mean);
    const uint64_t most = target + rate_bytes_in(mean, BUNCHES_MAX_NS);
    uint64_t wanted = cc_scaled(u->bunch_bytes, BUNCH_GAIN);

    if (!has_large_bunches(u, m)) {
        wanted += target;
    } else {
        /* BBR's own window bridges most bunches of up to two BDPs, and more would only queue. */
        const uint64_t bdp = cc_model_bdp(m);

        wanted += headroom_bytes(mean) + cc_least(bdp, excess(u->bunch_bytes, 2 * bdp));
    }
    return cc_most(bytes, cc_least(wanted, most));
}
