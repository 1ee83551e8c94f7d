/* SPDX-License-Identifier: MIT */
#include "update_log.h"

enum {
    /* Nobody needs these yet, but they spare a member that returns soon the whole state. */
    RECENT_LEN = 32 << 20,
    RECENT_COUNT = 256,
    LONG_LEN = 512 << 20,
    LONG_COUNT_MIN = 4
};

static struct block **slot(struct update_log *log, uint64_t position)
{
    return &log->entries[position % UPDATE_LOG_ENTRIES_MAX];
}

static void drop_oldest(struct update_log *log)
{
    struct block *block = *slot(log, log->end.position - log->count--);

    log->len -= block->len;
    block_release(log->spare);
    log->spare = block;
}

void update_log_reset(struct update_log *log, struct history end)
{
    while (log->count > 0)
        drop_oldest(log);
    block_release(log->spare);
    log->spare = NULL;
    log->end = end;
}

struct block *update_log_new_block(struct update_log *log, size_t len)
{
    struct block *spare = log->spare;

    log->spare = NULL;
    if (spare && spare->references == 1 && spare->len == len)
        return spare;
    block_release(spare);
    return block_new(len);
}

void update_log_append(struct update_log *log, struct block *block, const struct entry *entry)
{
    assert(log->count < UPDATE_LOG_ENTRIES_MAX);
    *slot(log, log->end.position++) = block;
    log->end.hash = entry->hash;
    for (uint32_t i = 0; i < entry->count; i++)
        log->end.samples += entry->list[i].samples;
    log->count++;
    log->len += block->len;
}

struct block *update_log_at(const struct update_log *log, uint64_t position)
{
    const uint64_t end = log->end.position;

    if (position >= end || end - position > log->count)
        return NULL;
    return log->entries[position % UPDATE_LOG_ENTRIES_MAX];
}

bool update_log_continues(const struct update_log *log, struct history history)
{
    const struct block *block = update_log_at(log, history.position);
    struct history before = log->end;

    if (block) {
        struct wire_cursor r = wire_reader(block->bytes, block->len);

        wire_history(&r, &before);
    }
    return history_equal(before, history);
}

bool update_log_is_long(const struct update_log *log, uint64_t from)
{
    const uint64_t count = from < log->end.position ? log->end.position - from : 0;

    if (count <= LONG_COUNT_MIN || log->count == 0)
        return false;
    return count >= UPDATE_LOG_ENTRIES_MAX / 2 || count * (log->len / log->count) > LONG_LEN;
}

void update_log_trim(struct update_log *log, uint64_t needed)
{
    while (log->count > 1 && log->end.position - log->count < needed &&
           (log->len > RECENT_LEN || log->count > RECENT_COUNT))
        drop_oldest(log);
}
