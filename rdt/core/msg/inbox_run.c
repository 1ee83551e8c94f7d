/* SPDX-License-Identifier: MIT */
/*
 * Consecutive chunks of one message, counted together; see conn_run.h.
 */
#include "../util/copy.h"
#include "inbox.h"

#include <assert.h>
#include <string.h>

bool inbox_begin_run(const struct inbox *inbox, struct inbox_run *run, size_t room)
{
    if (inbox->touched_messages == 0)
        return false;
    const struct inmsg *m = &inbox->messages[inbox->latest];

    if (m->state != INMSG_ARRIVING || m->budget > 0 || m->got.count == 0)
        return false;
    const enum rdt_kind kind = m->update ? RDT_UPDATE : RDT_DATA;
    const uint32_t len = chunk_run_len(kind, room);
    const uint32_t offset = m->got.at[m->got.count - 1].end;
    const uint32_t limit = m->granted < m->len ? m->granted : m->len - 1;

    if (len == 0 || len >= COPY_PAST_PIECE || offset >= limit)
        return false;
    *run = (struct inbox_run){.first = {.tag = m->tag,
                                        .message_id = m->id,
                                        .message_len = m->len,
                                        .offset = offset,
                                        .len = (uint16_t)len,
                                        .ordered = m->ordered,
                                        .early = m->is_early,
                                        .kind = kind},
                              .slot = inbox->latest,
                              .count_max = (limit - offset) / len,
                              .channel = m->channel};
    return run->count_max > 0 && (!m->segments || segments_room(inbox->config.segments) > 0);
}

void inbox_prefetch_run(const struct inbox *inbox, const struct inbox_run *run, uint32_t idx)
{
    const struct inmsg *m = &inbox->messages[run->slot];
    const size_t offset = run->first.offset + (size_t)idx * run->first.len;

    if (m->posted && !m->segments) /* the pool reuses memory that is in the cache */
        copy_fetch_ahead(m->bytes + offset, run->first.len, m->bytes + m->granted);
}

void inbox_take_run(struct inbox *inbox, const struct inbox_run *run, const uint8_t *payload,
                    size_t stride, uint32_t count)
{
    struct inmsg *m = &inbox->messages[run->slot];
    struct extent *last = &m->got.at[m->got.count - 1];
    const uint32_t len = run->first.len;
    const struct segment segment = {.bytes = payload,
                                    .offset = run->first.offset,
                                    .len = len,
                                    .borrowed = true,
                                    .more = count - 1,
                                    .stride = (uint32_t)stride};

    assert(m->state == INMSG_ARRIVING);
    assert(last->end == run->first.offset);
    assert(count <= run->count_max);
    assert(count > 0);
    if (m->segments) {
        inbox_tell(inbox, run->slot, segment);
    } else {
        for (size_t i = 0; i < count; i++)
            memcpy(m->bytes + segment.offset + i * len, payload + i * stride, len);
    }
    last->end += count * len;
    m->received += count * len;
    inbox->bytes_new += (uint64_t)count * len;
}
