/* SPDX-License-Identifier: MIT */
/*
 * When to send an ACK block; see acker.h.
 */
#include "acker.h"

enum {
    DEBT_LIMIT = ACKER_FREE * ACKER_COST_BYTES,
    FEW_PACKETS = 4,
    SLOW_SPACING_NS = 5000000,
    SPACING_DECAY = 16,
    IDLE_NS = 500000000,
    HOLD_LEAST_NS = 20000000,
    HOLD_MOST_NS = 60000000,
};

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

void acker_init(struct acker *acker)
{
    *acker = (struct acker){.deadline_ns = UINT64_MAX};
}

void acker_on_packet(struct acker *acker, bool urgent, uint64_t now_ns, uint64_t delay_ns)
{
    if (acker->pending++ == 0)
        acker->first_ns = now_ns;
    if (urgent || acker->pending >= ACKER_PACKETS)
        acker->due = true;
    if (acker->deadline_ns == UINT64_MAX)
        acker->deadline_ns = now_ns + delay_ns;
}

bool acker_on_data(struct acker *acker, uint32_t bytes, uint64_t min_rtt_ns, uint64_t now_ns)
{
    const uint64_t spacing_ns = now_ns - acker->data_ns;

    /* The minimum RTT includes the time that one ACK occupies the return path. */
    acker->hold_ns = (uint32_t)least(HOLD_LEAST_NS + min_rtt_ns / 2, HOLD_MOST_NS);
    acker->data_ns = now_ns;
    acker->debt_bytes -= (uint32_t)least(bytes, acker->debt_bytes);
    acker->spacing_ns -= acker->spacing_ns / SPACING_DECAY;
    if (spacing_ns > IDLE_NS)
        acker->debt_bytes = 0;
    else if (spacing_ns < acker->hold_ns && spacing_ns > acker->spacing_ns)
        acker->spacing_ns = (uint32_t)spacing_ns;
    return acker->debt_bytes > DEBT_LIMIT;
}

void acker_on_gap(struct acker *acker, uint64_t min_rtt_ns)
{
    if (acker->spacing_ns > min_rtt_ns / FEW_PACKETS && acker->spacing_ns > SLOW_SPACING_NS)
        acker->debt_bytes = 0;
}

void acker_on_thin_packet(struct acker *acker, uint64_t now_ns, uint64_t delay_ns)
{
    const uint64_t pause_ns = least(2 * (uint64_t)acker->spacing_ns, acker->hold_ns);

    if (acker->pending++ == 0)
        acker->first_ns = now_ns;
    acker->due = acker->due || now_ns - acker->first_ns >= acker->hold_ns;
    acker->deadline_ns = now_ns + (pause_ns > delay_ns ? pause_ns : delay_ns);
}

uint64_t acker_news_delay(const struct acker *acker, uint64_t delay_ns)
{
    const bool is_stream = acker->debt_bytes > DEBT_LIMIT - ACKER_COST_BYTES;

    return is_stream && acker->pending > 0 ? acker->hold_ns : delay_ns;
}

void acker_on_sent(struct acker *acker)
{
    acker->debt_bytes = (uint32_t)least(acker->debt_bytes, DEBT_LIMIT) + ACKER_COST_BYTES;
    acker->pending = 0;
    acker->due = false;
    acker->deadline_ns = UINT64_MAX;
}

void acker_tell(struct acker *acker, uint64_t deadline_ns)
{
    if (deadline_ns < acker->deadline_ns)
        acker->deadline_ns = deadline_ns;
}

bool acker_is_due(const struct acker *acker, uint64_t now_ns)
{
    return acker->due || now_ns >= acker->deadline_ns;
}

void news_init(struct news *news, struct allowance known)
{
    *news = (struct news){.known = known, .sent = known, .deadline_ns = UINT64_MAX};
}

void news_update(struct news *news, struct allowance allowance, struct news_step step,
                 uint64_t deadline_ns)
{
    const uint64_t credit = allowance.credit - news->sent.credit;
    const uint32_t messages = allowance.messages - news->sent.messages;

    if (credit == 0 && messages == 0)
        return;
    if (credit >= step.credit || messages >= step.messages)
        news->due = true;
    else if (deadline_ns < news->deadline_ns)
        news->deadline_ns = deadline_ns;
}

void news_hurry(struct news *news)
{
    news->due = true;
}

bool news_is_due(const struct news *news, uint64_t now_ns)
{
    return news->due || now_ns >= news->deadline_ns;
}

uint64_t news_on_sent(struct news *news, struct allowance allowance)
{
    news->sent = allowance;
    news->due = false;
    news->deadline_ns = UINT64_MAX;
    return ++news->version;
}

void news_on_acked(struct news *news, uint64_t version)
{
    if (version > news->known_version)
        news->known_version = version;
    if (version == news->version)
        news->known = news->sent;
}

void news_on_lost(struct news *news, uint64_t version)
{
    if (version > news->known_version)
        news->due = true; /* grants may have been in that one only */
}
