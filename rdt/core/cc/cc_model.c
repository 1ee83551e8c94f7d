/* SPDX-License-Identifier: MIT */
/*
 * What acknowledgements tell of a path; see cc_model.h.
 */
#include "cc_model.h"

#include "cc.h"

enum {
    RATE_ROUNDS = 10, /* the rate is the highest of so many rounds */
    LUMP_ROUNDS = 5,  /* the lump is the largest of once or twice as many */
    QUEUE_NS = 100000,
    DRAINED_BYTES = 512, /* flow-control updates may be in flight at any time */
    SAME_RTT = 64, /* a round trip that is longer by one part in so many confirms the shortest */
    LONGEST_ROUNDS = 256, /* the longest comes down to those of today in about so many */
};

uint64_t cc_tally_share(const struct cc_tally *tally)
{
    const uint64_t all = tally->lost_bytes + tally->acked_bytes;

    return all > 0 ? tally->lost_bytes * CC_ONE / all : 0;
}

void cc_tally_add(struct cc_tally *sum, const struct cc_tally *some)
{
    sum->acked_bytes += some->acked_bytes;
    sum->lost_bytes += some->lost_bytes;
}

uint64_t cc_model_rate(const struct cc_model *m)
{
    return m->rate[0].value;
}

uint64_t cc_model_bdp(const struct cc_model *m)
{
    return rate_bytes_in(cc_model_rate(m), m->min_rtt_ns);
}

uint64_t cc_model_lump(const struct cc_model *m)
{
    return cc_most(m->lump[0].value, m->lump[1].value);
}

/* Round trips that differ by themselves make the shortest of a few longer, too.  But what they
 * differ by up to a BDP may be a queue that grew within the round. */
bool cc_model_has_queue(const struct cc_model *m)
{
    const struct cc_round *last = &m->last;
    const uint64_t min = m->min_rtt_ns;
    const uint64_t spread = last->rtt_max_ns - last->rtt_ns;
    uint64_t chance = cc_least(min / 16 + spread / 2, min / 4);

    if (last->rtt_ns == UINT64_MAX)
        return false; /* no sample */
    if (spread > min)
        chance += (spread - min) / 2;
    return last->rtt_ns > min + chance + QUEUE_NS;
}

/* `rtt_ns` is clearly longer than the shortest of all. */
static bool is_longer(const struct cc_model *m, uint64_t rtt_ns)
{
    return rtt_ns > m->min_rtt_ns + m->min_rtt_ns / 16 + QUEUE_NS;
}

bool cc_model_had_queue(const struct cc_model *m)
{
    return is_longer(m, m->last.rtt_max_ns);
}

void cc_model_init(struct cc_model *m)
{
    *m = (struct cc_model){
        .recent_rtt_ns = UINT64_MAX, .current.rtt_ns = UINT64_MAX, .last.rtt_ns = UINT64_MAX};
}

void cc_model_on_sent(struct cc_model *m, uint64_t in_flight_before, uint64_t now_ns)
{
    if (in_flight_before < DRAINED_BYTES)
        m->drained_ns = now_ns;
    if (in_flight_before > 0)
        return;
    m->epoch_ns = now_ns;
    m->epoch_acked_bytes = 0;
}

static void update_round(struct cc_model *m, const struct cc_ack *ack)
{
    m->round_started = false;
    if (!ack->sample->has_packet || ack->sample->prior_delivered < m->round_end_delivered)
        return;
    m->round_end_delivered = ack->delivered;
    m->round++;
    m->round_started = true;
}

/* A windowed maximum that keeps the three best, each newer than the one before (K. Nichols). */
static void peak_update(struct cc_peak s[3], uint64_t value, uint64_t round)
{
    const struct cc_peak now = {.value = value, .round = round};
    uint64_t age;

    if (value >= s[0].value || round - s[2].round > RATE_ROUNDS) {
        s[0] = s[1] = s[2] = now;
        return;
    }
    if (value >= s[1].value)
        s[1] = s[2] = now;
    else if (value >= s[2].value)
        s[2] = now;
    age = round - s[0].round;
    if (age > RATE_ROUNDS) {
        s[0] = s[1];
        s[1] = s[2];
        s[2] = now;
    } else if (s[1].round == s[0].round && age > RATE_ROUNDS / 4) {
        s[1] = s[2] = now;
    } else if (s[2].round == s[1].round && age > RATE_ROUNDS / 2) {
        s[2] = now;
    }
}

static void update_rate(struct cc_model *m, const struct cc_ack *ack)
{
    const struct rate_sample *sample = ack->sample;

    if (sample->prior_delivered < m->light_delivered)
        return;
    m->current.rate = cc_most(m->current.rate, sample->rate_bps);
    m->current.is_stretched = m->current.is_stretched || sample->is_stretched;
    if (sample->rate_bps > 0 &&
        (!sample->app_limited || m->current.is_stretched || sample->rate_bps >= cc_model_rate(m)))
        peak_update(m->rate, sample->rate_bps, m->round);
}

/* A queue that holds much more than the path is not about to overflow when it is half full. */
static void update_late(struct cc_model *m, uint64_t rtt_ns)
{
    uint64_t spread;
    uint64_t late;

    m->longest_rtt_ns = cc_most(m->longest_rtt_ns, rtt_ns);
    spread = m->longest_rtt_ns - cc_least(m->longest_rtt_ns, m->min_rtt_ns);
    late = cc_most(spread / 2, spread - cc_least(spread, m->min_rtt_ns / 2));
    m->is_late = is_longer(m, m->longest_rtt_ns) && rtt_ns > m->min_rtt_ns + late;
}

static void update_min_rtt(struct cc_model *m, const struct cc_ack *ack)
{
    if (ack->rtt_ns == 0)
        return;
    update_late(m, ack->rtt_ns);
    m->current.rtt_ns = cc_least(m->current.rtt_ns, ack->rtt_ns);
    m->current.rtt_max_ns = cc_most(m->current.rtt_max_ns, ack->rtt_ns);
    m->recent_rtt_ns = cc_least(m->recent_rtt_ns, ack->rtt_ns);
    if (m->min_rtt_ns > 0 && ack->rtt_ns > m->min_rtt_ns + m->min_rtt_ns / SAME_RTT)
        return;
    if (m->min_rtt_ns == 0 || ack->rtt_ns < m->min_rtt_ns)
        m->min_rtt_ns = ack->rtt_ns;
    m->min_rtt_at_ns = ack->now_ns;
    m->recent_rtt_ns = UINT64_MAX;
}

/* How much more than the model expects is acknowledged at once: that much more must be in flight
 * for the path to stay busy in between (Wi-Fi, a receiver that sleeps). */
static void update_lump(struct cc_model *m, const struct cc_ack *ack)
{
    const uint64_t rate = cc_model_rate(m);
    uint64_t expected = rate_bytes_in(rate, ack->now_ns - m->epoch_ns);

    if (rate == 0)
        return;
    if (m->epoch_acked_bytes <= expected) {
        m->epoch_ns = ack->now_ns;
        m->epoch_acked_bytes = 0;
        expected = 0;
    }
    m->epoch_acked_bytes += ack->sample->acked_bytes;
    m->early_bytes = m->epoch_acked_bytes - expected;
    if (m->round - m->lump[0].round >= LUMP_ROUNDS) {
        m->lump[1] = m->lump[0];
        m->lump[0] = (struct cc_peak){.value = 0, .round = m->round};
    }
    m->lump[0].value =
        cc_most(m->lump[0].value, cc_least(m->early_bytes, rate_bytes_in(rate, CC_LUMP_MAX_NS)));
}

uint64_t cc_model_lost(const struct cc_model *m, const struct cc_ack *ack)
{
    return ack->lost_sent_ns >= m->light_ns ? ack->lost_bytes : 0;
}

/* The first ACK after a long silence shows whether the path lost the packets or only held them. */
static void end_silence(struct cc_model *m, const struct cc_ack *ack)
{
    m->is_dark = false;
    if (ack->lost_bytes < ack->sample->acked_bytes)
        return;
    m->was_reset = true;
    m->is_dawn = true;
    m->light_ns = ack->now_ns;
    m->light_delivered = ack->delivered;
    cc_model_replace_rate(m, 0);
    m->min_rtt_ns = 0;
    m->recent_rtt_ns = UINT64_MAX;
}

void cc_model_on_ack(struct cc_model *m, const struct cc_ack *ack)
{
    m->was_reset = false;
    if (m->is_dark)
        end_silence(m, ack);
    if (m->is_dawn && ack->rtt_ns > 0 && ack->sample->newest_sent_ns >= m->light_ns) {
        m->is_dawn = false;
        m->min_rtt_ns = 0; /* so far it was of packets that took the old way there, or back */
    }
    update_round(m, ack);
    update_rate(m, ack);
    update_min_rtt(m, ack);
    update_lump(m, ack);
    m->current.tally.acked_bytes += ack->sample->acked_bytes;
    m->current.tally.lost_bytes += cc_model_lost(m, ack);
    if (!m->round_started)
        return;
    m->last = m->current;
    if (m->last.rtt_max_ns > 0)
        m->longest_rtt_ns -= (m->longest_rtt_ns - m->last.rtt_max_ns) / LONGEST_ROUNDS;
    m->current = (struct cc_round){.rtt_ns = UINT64_MAX};
}

void cc_model_on_lost(struct cc_model *m, uint64_t bytes)
{
    m->current.tally.lost_bytes += bytes;
}

void cc_model_on_spurious(struct cc_model *m, uint64_t bytes)
{
    m->current.tally.lost_bytes -= cc_least(m->current.tally.lost_bytes, bytes);
}

void cc_model_renew_min_rtt(struct cc_model *m, uint64_t now_ns)
{
    if (m->recent_rtt_ns != UINT64_MAX)
        m->min_rtt_ns = m->recent_rtt_ns;
    m->recent_rtt_ns = UINT64_MAX;
    m->min_rtt_at_ns = now_ns;
}

void cc_model_replace_rate(struct cc_model *m, uint64_t rate)
{
    for (int i = 0; i < 3; i++)
        m->rate[i] = (struct cc_peak){.value = rate, .round = m->round};
}

void cc_model_on_dark(struct cc_model *m, uint64_t now_ns)
{
    m->is_dark = true;
    m->longest_rtt_ns = 0;
    m->current.rtt_ns = UINT64_MAX;
    m->current.rtt_max_ns = 0;
    m->epoch_ns = now_ns;
    m->epoch_acked_bytes = 0;
}
