/* SPDX-License-Identifier: MIT */
/*
 * The working memory of a connection: the records of what it sent, and the bits of what it
 * received.  It is lent (lender.h) to those that have something to send or that miss something.
 *
 * DESIGN: without it a connection still knows all that must never be forgotten - the next SEQ, and
 * which SEQs cannot come any more - and so answers, asks with PING, and takes in what comes in
 * order; what overtook others makes it forget these, and to the peer they are lost.  Only packets
 * that must be sent again when they are lost have to wait for it.
 *
 * Who has it gives it up when nothing is in flight, and also when the peer takes nothing of that: a
 * pool that is full of parts of messages has room again when those who wait here send the rest.
 */
#include "conn.h"

#include <assert.h>

enum {
    BITS_BYTES = RANGES_WINDOW / 8,
    TURN_RTTS = 4,
    DEAF_PTOS = 2, /* in a row, and the peer does not take what is in flight */
};

static const uint64_t rest_ns = 3000000;  /* long enough not to be in the middle of something */
static const uint64_t turn_ns = 50000000; /* or some round trips, while others wait */
static const uint64_t gap_rest_ns = 10000000000;

static_assert(BITS_BYTES % 64 == 0, "the records behind them are aligned");

size_t conn_desk_bytes(uint32_t sent_records)
{
    return BITS_BYTES + sent_bytes(sent_records);
}

void conn_take_desk(struct conn *c, void *memory)
{
    c->desk = memory;
    c->desk_ns = *c->env->now_ns;
    sent_lend(&c->sent, c->desk + BITS_BYTES);
}

void conn_keep_received(struct conn *c)
{
    ranges_lend(&c->received, (uint64_t *)(void *)c->desk);
}

void conn_clear_desk(struct conn *c)
{
    while (conn_is_open(c) && c->sent.in_flight_count > 0)
        conn_give_up_oldest(c); /* it goes again in the next turn */
    sent_take_back(&c->sent);
    ranges_take_back(&c->received);
    c->probes = 0;
    c->pto_count = 0;
    c->is_collapsed = false;
    c->loss.deadline_ns = UINT64_MAX;
    c->desk = NULL;
}

bool conn_yields(const struct conn *c)
{
    const uint64_t long_ns = TURN_RTTS * rtt_smoothed_ns(&c->rtt);

    return lender_is_wanted(&c->env->lender) &&
           *c->env->now_ns - c->desk_ns >= (long_ns > turn_ns ? long_ns : turn_ns);
}

bool conn_wants_desk(const struct conn *c, uint64_t now_ns)
{
    if (!conn_is_open(c))
        return false;
    return outbox_has_work(&c->outbox) || c->confirm_due || news_is_due(&c->news, now_ns);
}

/* Others wait, and the peer does not take what it sends: maybe there is no room for it before some
 * of them are done. */
static bool is_refused(const struct conn *c)
{
    return c->pto_count >= DEAF_PTOS && lender_is_wanted(&c->env->lender);
}

bool conn_is_quiet(const struct conn *c)
{
    if (!conn_is_open(c) || is_refused(c))
        return true;
    return c->sent.in_flight_count == 0 && c->probes == 0 && c->acker.pending == 0 &&
           !c->confirm_due && !c->news.due && (!outbox_has_work(&c->outbox) || conn_yields(c));
}

bool conn_is_at_rest(const struct conn *c, uint64_t now_ns)
{
    const uint64_t since_ns = c->valid_ns > c->pto_from_ns ? c->valid_ns : c->pto_from_ns;
    const uint64_t wait_ns = ranges_has_gap(&c->received) ? gap_rest_ns : rest_ns;

    return conn_is_quiet(c) && now_ns - since_ns >= wait_ns && !sent_may_hear(&c->sent, now_ns);
}
