/* SPDX-License-Identifier: MIT */
/*
 * How messages end: delivered, refused, cancelled, given back, or with the connection; see inbox.h.
 */
#include "../util/copy.h"
#include "inbox.h"

#include <assert.h>

#define NIL CHAIN_NIL

static void deliver(struct inbox *inbox, uint32_t slot)
{
    struct inmsg *m = &inbox->messages[slot];

    inbox_hide(inbox, slot);
    if (m->pooled || m->holds_pool)
        inbox_settle(inbox);
    m->state = INMSG_DELIVERED;
    inbox_push_event(inbox, RDT_EV_MESSAGE, slot);
}

/* It is the turn of an ordered message. */
static void deliver_next(struct inbox *inbox, unsigned number, uint32_t id)
{
    const bool ordered = number == message_lane(number / 2, true);
    const uint32_t next = ordered ? inbox_find(inbox, number, id) : NIL;

    if (next != NIL) /* else it was refused or cancelled */
        deliver(inbox, next);
}

/* A number is done with in its lane; ordered messages that waited for it are delivered. */
static void pass(struct inbox *inbox, unsigned number, uint32_t id)
{
    struct inlane *lane = &inbox->lanes[number];

    if (inlane_finish_next(lane, id)) {
        deliver_next(inbox, number, id);
        return;
    }
    inlane_finish(lane, id);
    while (inlane_advance(lane, &id))
        deliver_next(inbox, number, id);
}

void inbox_finish(struct inbox *inbox, uint32_t slot)
{
    struct inmsg *m = &inbox->messages[slot];
    const bool ordered = m->ordered;

    m->state = INMSG_WHOLE;
    timers_set(&inbox->patience, slot, UINT64_MAX);
    if (m->pooled)
        inbox_unposted_unlink(inbox, slot);
    inbox_grant_unlink(inbox, slot);
    inbox->messages_whole++;
    if (!ordered)
        deliver(inbox, slot);
    pass(inbox, message_lane(m->channel, ordered), m->id);
}

/* A message that will not be completed: its memory and its place in the lane are free. */
static void drop(struct inbox *inbox, uint32_t slot)
{
    struct inmsg *m = &inbox->messages[slot];

    if (m->pooled || m->holds_pool)
        inbox_settle(inbox);
    if (m->pooled) {
        inbox_unposted_unlink(inbox, slot);
        inbox_give_back(inbox, slot);
    }
    m->pooled = false;
    timers_set(&inbox->patience, slot, UINT64_MAX);
    inbox_grant_unlink(inbox, slot);
    inbox_hide(inbox, slot);
    pass(inbox, message_lane(m->channel, m->ordered), m->id);
}

void inbox_forget(struct inbox *inbox, uint32_t slot)
{
    if (inbox->messages[slot].offer_queued)
        inbox->messages[slot].state = INMSG_GONE;
    else
        inbox_free_slot(inbox, slot);
}

int inbox_refuse(struct inbox *inbox, uint16_t channel, uint64_t tag)
{
    uint32_t slot = inbox->unposted.head;

    for (; slot != NIL; slot = inbox->messages[slot].turn.next) {
        const struct inmsg *m = &inbox->messages[slot];

        if (m->offered && m->channel == channel && m->tag == tag)
            break;
    }
    if (slot == NIL)
        return RDT_EINVAL;
    drop(inbox, slot);
    inbox->messages[slot].state = INMSG_REFUSED;
    inbox_grant_push(inbox, slot);
    inbox->grant_fresh = true;
    return 0;
}

/* The application is told if it knows of the message. */
void inbox_cancel(struct inbox *inbox, uint32_t slot)
{
    struct inmsg *m = &inbox->messages[slot];

    drop(inbox, slot);
    if (!m->posted && !(m->offered && !m->offer_queued)) {
        inbox_forget(inbox, slot);
        return;
    }
    m->state = INMSG_CANCELLED;
    inbox_push_event(inbox, RDT_EV_CANCELLED, slot);
}

/* ---------- the application's side ---------- */

bool inbox_take_offer(struct inbox *inbox, uint32_t slot)
{
    struct inmsg *m = &inbox->messages[slot];

    m->offer_queued = false;
    if (m->state == INMSG_GONE)
        inbox_free_slot(inbox, slot);
    return m->state == INMSG_ARRIVING && m->pooled;
}

void inbox_fill_event(struct inbox *inbox, uint32_t slot, struct rdt_event *event)
{
    struct inmsg *m = &inbox->messages[slot];

    event->channel = m->channel;
    event->type = m->update ? RDT_UPDATE : RDT_DATA;
    event->tag = m->tag;
    event->len = m->len;
    event->message_len = m->len;
    if (event->kind == RDT_EV_OFFER)
        return;
    event->user = m->user;
    if (event->kind == RDT_EV_SEGMENT)
        return;
    assert(m->state == (event->kind == RDT_EV_MESSAGE ? INMSG_DELIVERED : INMSG_CANCELLED));
    if (m->holds_pool)
        inbox_give_back(inbox, slot);
    m->holds_pool = false;
    if (m->len >= COPY_PAST_MIN)
        copy_settle();
    event->bytes = (m->posted && !m->segments) || m->pooled ? m->bytes : NULL;
    event->pooled = m->pooled;
    if (event->kind == RDT_EV_MESSAGE && m->received < m->len)
        inbox_fill_gaps(inbox, m, event);
    m->state = INMSG_TAKEN;
    if (!m->pooled)
        inbox_free_slot(inbox, slot);
}

void inbox_release(struct inbox *inbox, uint32_t slot)
{
    assert(inbox->messages[slot].state == INMSG_TAKEN);
    inbox_give_back(inbox, slot);
    inbox_free_slot(inbox, slot);
}

/* No event that the application may still take says what has become of it. */
static bool is_undelivered(const struct inmsg *m)
{
    switch ((enum inmsg_state)m->state) {
    case INMSG_ARRIVING:
    case INMSG_WHOLE:
    case INMSG_REFUSED:
    case INMSG_GONE:
        return true;
    case INMSG_FREE:
    case INMSG_DELIVERED:
    case INMSG_TAKEN:
    case INMSG_CANCELLED:
        break;
    }
    return false;
}

void inbox_close(struct inbox *inbox)
{
    for (uint32_t slot = 0; slot < inbox->touched_messages; slot++) {
        struct inmsg *m = &inbox->messages[slot];

        if (!is_undelivered(m))
            continue;
        if (m->pooled || m->holds_pool)
            inbox_settle(inbox);
        if (m->pooled)
            inbox_give_back(inbox, slot);
        timers_set(&inbox->patience, slot, UINT64_MAX);
        m->state = INMSG_FREE; /* not for reuse: an RDT_EV_OFFER may still name it */
    }
    inbox->unposted = chain_empty();
    inbox->grants = chain_empty();
    inbox->grant_count = 0;
    inbox->grant_fresh = false;
}

void inbox_fini(struct inbox *inbox)
{
    for (uint32_t slot = 0; slot < inbox->touched_messages; slot++) {
        const struct inmsg *m = &inbox->messages[slot];

        if (m->holds_pool)
            inbox_give_back(inbox, slot);
        if (m->state == INMSG_TAKEN)
            pool_owner(inbox->config.pool, m->bytes)->connection = POOL_NO_OWNER;
    }
    credit_fini(&inbox->credit, inbox->config.bank);
}
