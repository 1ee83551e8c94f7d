/* SPDX-License-Identifier: MIT */
/*
 * Messages that are delivered although some of their bytes are missing.
 *
 * DESIGN: what may be missing is in every chunk of the message, and so is whether all of its bytes
 * have left.  Once they have, and enough is there, what is late is waited for as long as the sender
 * itself would wait for a straggler, from the last new byte on; that is a fraction of a round trip,
 * and saves asking the sender.  It says by itself when no more will come: a tail that was lost
 * needs that, and a deadline.
 */
#include "inbox.h"

#include <assert.h>
#include <string.h>

/* There is a place for all of its bytes, and enough of them have come. */
static bool is_enough(const struct inbox *inbox, const struct inmsg *m)
{
    if (m->pooled && m->len > inbox->config.message_max)
        return false;
    return m->received > 0 && m->len - m->received <= m->budget;
}

static void end(struct inbox *inbox, uint32_t slot)
{
    inbox->messages_gapped++;
    inbox->bytes_missing += inbox->messages[slot].len - inbox->messages[slot].received;
    inbox_finish(inbox, slot);
}

void inbox_weigh(struct inbox *inbox, uint32_t slot, const struct chunk *chunk, uint32_t fresh,
                 uint64_t now_ns)
{
    const uint64_t patience_us =
        chunk->patience_us < INBOX_PATIENCE_MAX ? chunk->patience_us : INBOX_PATIENCE_MAX;
    struct inmsg *m = &inbox->messages[slot];
    const bool is_news = fresh > 0 || (chunk->all_sent && !m->all_sent);

    m->all_sent = m->all_sent || chunk->all_sent;
    if (is_news && m->all_sent && is_enough(inbox, m))
        timers_set(&inbox->patience, slot, now_ns + patience_us * 1000);
}

void inbox_stop(struct inbox *inbox, uint32_t slot)
{
    if (is_enough(inbox, &inbox->messages[slot]))
        end(inbox, slot);
    else
        inbox_cancel(inbox, slot);
}

uint64_t inbox_deadline(const struct inbox *inbox)
{
    return timers_next(&inbox->patience);
}

void inbox_on_timeout(struct inbox *inbox, uint64_t now_ns)
{
    while (timers_next(&inbox->patience) <= now_ns)
        end(inbox, timers_next_slot(&inbox->patience));
}

void inbox_fill_gaps(struct inbox *inbox, const struct inmsg *m, struct rdt_event *event)
{
    struct extent rest = {.first = 0, .end = m->len};
    struct extent gap;
    size_t count = 0;

    while (extents_next_gap(&m->got, rest, &gap)) {
        const uint32_t len = gap.end - gap.first;

        assert(count < INBOX_GAPS_MAX);
        inbox->config.gaps[count++] = (struct rdt_gap){.offset = gap.first, .len = len};
        event->missing += len;
        if (event->bytes)
            memset(event->bytes + gap.first, 0, len);
        rest.first = gap.end;
    }
    event->gaps = inbox->config.gaps;
    event->gap_count = count;
    assert(event->missing == m->len - m->received);
    assert(event->missing <= m->budget);
}
