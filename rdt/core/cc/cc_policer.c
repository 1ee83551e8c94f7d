/* SPDX-License-Identifier: MIT */
/*
 * Detects a policer and keeps to its rate; see cc_policer.h.
 */
#include "cc_policer.h"

#include "cc.h"

enum {
    SLICE_DATAGRAMS = 16,
    SLICE_NS = 10000000,  /* on a LAN, a receiver that waits for a CPU drops for many round trips */
    LOSSY_SLICES = 5,     /* bursts of random loss rarely hit so many in a row */
    LOSSY_DATAGRAMS = 24, /* a slow path's slices are so short that fewer are lost by chance */
    LOSSY = 80,           /* this and the next four are in thousandths */
    VERY_LOSSY = 200,
    FLOODED = 600,
    TRIAL_GAIN = 930,
    RAISE_STEP = 10,
    FLOODED_DATAGRAMS = 32,
    MEASURED_DATAGRAMS = 8, /* if fewer have arrived, other connections may have taken the tokens */
    TRIAL_EXPECTED = 48, /* a trial lasts until random loss would have taken so many datagrams, */
    TRIAL_ALLOWED = 18,  /* and fails with more than these: four standard deviations fewer */
    PAUSE_SLICES = 2,    /* after a pause, these report what its full queue has dropped */
    FAILURES_MAX = 4,    /* each one quadruples the wait */
};

static uint64_t total_bytes(const struct cc_tally *tally)
{
    return tally->acked_bytes + tally->lost_bytes;
}

static void begin_slice(struct cc_policer *p, enum cc_policer_state state, uint64_t now_ns)
{
    p->state = state;
    p->slice_ns = now_ns;
    p->slice = (struct cc_tally){.lost_bytes = 0};
}

static void raise_limit(struct cc_policer *p, const struct cc_model *m)
{
    if (p->limit == 0)
        return;
    p->raise_count++;
    p->limit = cc_scaled(p->limit, CC_ONE + RAISE_STEP * (uint64_t)p->raise_count);
    if (p->limit > 2 * cc_model_rate(m))
        p->limit = 0;
}

static void begin_trial(struct cc_policer *p, uint64_t now_ns)
{
    const uint64_t delivered = rate_per_second(p->lossy.acked_bytes, now_ns - p->lossy_ns);

    p->limit = cc_scaled(delivered, TRIAL_GAIN);
    p->lossy_count = 0;
    p->raise_count = 0;
    begin_slice(p, CC_POLICER_SLOWING, now_ns);
}

/* A start-up that has emptied the bucket loses nearly everything, so two such slices suffice. */
static void end_slice(struct cc_policer *p, const struct cc_model *m, const struct cc_ack *ack,
                      uint64_t datagram_bytes)
{
    const uint64_t share = cc_tally_share(&p->slice);
    const bool is_flooded =
        share >= FLOODED && p->slice.lost_bytes >= FLOODED_DATAGRAMS * datagram_bytes;
    const bool has_long_queue =
        m->last.rtt_ns != UINT64_MAX && m->last.rtt_ns > m->min_rtt_ns + m->min_rtt_ns / 2;
    const bool is_lossy =
        is_flooded || (share >= LOSSY && !ack->sample->app_limited && !has_long_queue);
    const bool is_first = p->lossy_count == 0 || (is_flooded && !p->was_flooded);

    p->was_flooded = is_flooded;
    if (p->wait_count > 0) {
        p->wait_count--;
    } else if (!is_lossy) {
        p->lossy_count = 0;
        raise_limit(p, m);
    } else if (is_first) {
        p->lossy_count = 1;
        p->lossy_ns = ack->now_ns;
        p->lossy = (struct cc_tally){.lost_bytes = 0};
    } else {
        cc_tally_add(&p->lossy, &p->slice);
        const bool has_lost_many = p->lossy.lost_bytes >= LOSSY_DATAGRAMS * datagram_bytes ||
                                   cc_tally_share(&p->lossy) >= VERY_LOSSY;
        const bool is_measured =
            !ack->is_beside_others || p->lossy.acked_bytes >= MEASURED_DATAGRAMS * datagram_bytes;

        if (((++p->lossy_count >= LOSSY_SLICES && has_lost_many) || is_flooded) && is_measured) {
            begin_trial(p, ack->now_ns);
            return;
        }
    }
    begin_slice(p, CC_POLICER_WATCHING, ack->now_ns);
}

static void watch(struct cc_policer *p, const struct cc_model *m, const struct cc_ack *ack,
                  uint64_t datagram_bytes)
{
    const bool is_long_enough = ack->now_ns - p->slice_ns >= SLICE_NS &&
                                total_bytes(&p->slice) >= SLICE_DATAGRAMS * datagram_bytes;

    if (ack->pending_bytes == 0)
        p->lossy_count = 0; /* idle time would count against the path's rate */
    else if (m->round_started && is_long_enough)
        end_slice(p, m, ack, datagram_bytes);
}

static void judge_trial(struct cc_policer *p, uint64_t datagram_bytes, uint64_t now_ns)
{
    const uint64_t expected_bytes = cc_scaled(total_bytes(&p->slice), cc_tally_share(&p->lossy));
    /* Bursts of random loss can miss a short trial, so it is longer where others have failed. */
    const uint64_t unit_bytes = datagram_bytes + p->failure_count * datagram_bytes / 2;

    if (p->slice.lost_bytes > TRIAL_ALLOWED * unit_bytes) {
        p->limit = 0;
        p->wait_count = (uint16_t)(1u << 2 * p->failure_count);
        if (p->failure_count < FAILURES_MAX)
            p->failure_count++;
        begin_slice(p, CC_POLICER_WATCHING, now_ns);
    } else if (expected_bytes >= TRIAL_EXPECTED * unit_bytes) {
        if (p->failure_count > 0)
            p->failure_count--;
        begin_slice(p, CC_POLICER_WATCHING, now_ns);
    }
}

static void count_lost(struct cc_policer *p, uint64_t bytes, uint64_t sent_ns)
{
    if (p->state == CC_POLICER_WATCHING || sent_ns > p->slice_ns)
        p->slice.lost_bytes += bytes;
}

void cc_policer_on_ack(struct cc_policer *p, const struct cc_model *m, const struct cc_ack *ack,
                       uint32_t datagram_bytes)
{
    if (p->slice_ns < m->explained_ns) {
        *p = (struct cc_policer){.slice_ns = ack->now_ns};
        return;
    }
    p->slice.acked_bytes += ack->sample->acked_bytes;
    count_lost(p, cc_model_lost(m, ack), ack->lost_sent_ns);
    switch (p->state) {
    case CC_POLICER_WATCHING:
        watch(p, m, ack, datagram_bytes);
        break;
    case CC_POLICER_SLOWING:
        if (ack->sample->newest_sent_ns > p->slice_ns)
            begin_slice(p, CC_POLICER_TRIAL, p->slice_ns);
        break;
    case CC_POLICER_TRIAL:
        judge_trial(p, datagram_bytes, ack->now_ns);
        break;
    }
}

void cc_policer_on_loss(struct cc_policer *p, const struct cc_loss *loss)
{
    count_lost(p, loss->lost_bytes, loss->lost_sent_ns);
}

void cc_policer_on_spurious(struct cc_policer *p, uint64_t bytes)
{
    p->slice.lost_bytes -= cc_least(p->slice.lost_bytes, bytes);
}

void cc_policer_on_pause(struct cc_policer *p)
{
    p->lossy_count = 0;
    if (p->wait_count < PAUSE_SLICES)
        p->wait_count = PAUSE_SLICES;
}

uint64_t cc_policer_pacing(const struct cc_policer *p, uint64_t rate)
{
    return p->limit > 0 ? cc_least(rate, p->limit) : rate;
}
