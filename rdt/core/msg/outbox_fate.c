/* SPDX-License-Identifier: MIT */
/*
 * What became of what was sent: acknowledged, lost, refused, cancelled, aborted; see outbox.h.
 */
#include "outbox.h"

#include <assert.h>

#define NIL CHAIN_NIL

static struct outmsg *find(struct outbox *outbox, struct sent_span span)
{
    struct outmsg *m = &outbox->messages[span.slot];

    assert(span.slot < outbox->capacity);
    if (m->generation != span.generation)
        return NULL;
    switch ((enum outmsg_state)m->state) {
    case OUTMSG_BEGUN:
    case OUTMSG_CANCELLED:
    case OUTMSG_ENDED:
        return m;
    case OUTMSG_FREE:
    case OUTMSG_WAITING:
    case OUTMSG_DONE:
        break;
    }
    return NULL;
}

void outbox_release(struct outbox *outbox, uint32_t slot)
{
    struct outmsg *m = &outbox->messages[slot];

    m->released = true;
    chain_unlink(outbox_names_of(outbox, m->user), outbox_namesakes(outbox), slot);
    outbox->pending_bytes -= m->len;
}

static void free_slot(struct outbox *outbox, uint32_t slot)
{
    outbox->messages[slot].state = OUTMSG_FREE;
    outbox->free_slots[outbox->free_count++] = slot;
}

void outbox_let_go(struct outbox *outbox, struct outmsg *m)
{
    outbox->holding -= m->holds_credit;
    m->holds_credit = false;
}

void outbox_finish(struct outbox *outbox, uint32_t slot)
{
    struct outmsg *m = &outbox->messages[slot];

    outbox_ready_unlink(outbox, slot);
    if (m->state == OUTMSG_WAITING)
        outbox_waiting_unlink(outbox, slot);
    if (!m->released)
        outbox_release(outbox, slot);
    timers_set(&outbox->deadlines, slot, UINT64_MAX);
    chain_unlink(&outbox->lists->lanes[message_lane(m->channel, m->ordered)],
                 outbox_siblings(outbox), slot);
    outbox->unfinished--;
    outbox_let_go(outbox, m);
    m->state = OUTMSG_DONE;
    if (m->told)
        free_slot(outbox, slot);
}

bool outbox_acked(struct outbox *outbox, struct sent_span span)
{
    struct extent part = {.first = span.offset, .end = span.offset + span.len};
    struct outmsg *m = find(outbox, span);
    bool delivered;
    uint32_t fresh;

    if (!m)
        return false;
    delivered = !m->released;
    if (!outmsg_is_bare(m) && span.len < m->len) {
        if (!extents_add(&m->acked, part, &fresh)) {
            outbox_lost(outbox, span); /* no room to remember it: it goes once more */
            return false;
        }
        m->acked_bytes += fresh;
        m->promised = m->promised && part.end <= outbox->peer_message_max;
        if (m->lost.count > 0)
            extents_remove(&m->lost, part);
        if (m->acked.at[0].first > 0 || m->acked.at[0].end < m->len) {
            if (m->budget > 0)
                outbox_weigh(outbox, span.slot);
            if (m->is_ready && !outmsg_has_work(m))
                outbox_ready_unlink(outbox, span.slot);
            else if (!m->is_ready && outmsg_has_work(m)) /* one stretch became two too many */
                outbox_ready_push(outbox, span.slot, true);
            return false;
        }
    }
    outbox_finish(outbox, span.slot);
    outbox_begin_waiting(outbox); /* the lane may have been full */
    return delivered;
}

void outbox_lost(struct outbox *outbox, struct sent_span span)
{
    struct extent part = {.first = span.offset, .end = span.offset + span.len};
    struct outmsg *m = find(outbox, span);
    struct extent gap;

    if (!m)
        return;
    if (outmsg_is_bare(m))
        m->bare_sent = false;
    while (part.first < part.end && extents_next_gap(&m->acked, part, &gap)) {
        extents_add_coarse(&m->lost, gap);
        m->lost_ever += gap.end - gap.first;
        part.first = gap.end;
    }
    if (m->budget > 0 && m->state == OUTMSG_BEGUN)
        outbox_weigh(outbox, span.slot);
    outbox_ready_unlink(outbox, span.slot); /* it may have been ready, and is done by this */
    if (outmsg_has_work(m))
        outbox_ready_push(outbox, span.slot, true);
}

uint32_t outbox_refuse(struct outbox *outbox, unsigned lane, uint32_t id)
{
    const uint32_t slot = outbox_find_begun(outbox, lane, id);

    if (slot != NIL) {
        outbox_finish(outbox, slot);
        outbox_begin_waiting(outbox);
    }
    return slot;
}

void outbox_stop(struct outbox *outbox, uint32_t slot, enum outmsg_state how)
{
    struct outmsg *m = &outbox->messages[slot];

    assert(m->state == OUTMSG_BEGUN || m->state == OUTMSG_ENDED);
    outbox_ready_unlink(outbox, slot);
    timers_set(&outbox->deadlines, slot, UINT64_MAX);
    m->state = (uint8_t)how;
    m->generation++; /* packets under way are nothing to it any more */
    m->lost.count = 0;
    m->bare_sent = false;
    m->bare_repeat = false;
    outbox_ready_push(outbox, slot, true);
}

uint32_t outbox_cancel(struct outbox *outbox, const void *user)
{
    uint32_t slot = outbox->touched > 0 ? outbox_names_of(outbox, user)->head : NIL;
    struct outmsg *m;

    while (slot != NIL && outbox->messages[slot].user != user)
        slot = outbox->messages[slot].namesake.next;
    if (slot == NIL)
        return NIL;
    m = &outbox->messages[slot];
    if (m->state == OUTMSG_WAITING) {
        outbox_finish(outbox, slot); /* the peer has never heard of it */
        outbox_begin_waiting(outbox);
        return slot;
    }
    outbox_stop(outbox, slot, OUTMSG_CANCELLED);
    outbox_release(outbox, slot);
    return slot;
}

uint32_t outbox_abort_next(struct outbox *outbox)
{
    for (unsigned lane = 0; outbox->touched > 0 && lane < MESSAGE_LANES; lane++) {
        uint32_t slot;

        while ((slot = outbox->lists->lanes[lane].head) != NIL) {
            const bool was_released = outbox->messages[slot].released;

            outbox_finish(outbox, slot);
            if (!was_released)
                return slot;
        }
    }
    return NIL;
}

void outbox_on_told(struct outbox *outbox, uint32_t slot)
{
    struct outmsg *m = &outbox->messages[slot];

    assert(m->released && !m->told);
    m->told = true;
    if (m->state == OUTMSG_DONE)
        free_slot(outbox, slot);
}
