/* SPDX-License-Identifier: MIT */
#include "update_log.h"

enum {
    RECENT_COUNT = 256,
    LONG_LEN = 512 << 20,
    /* However large they are.  A member that loads a snapshot meanwhile has them in files. */
    LONG_COUNT_MIN = 4,
    LONG_FILES_MIN = 16
};

static const struct logged *logged_at(const struct update_log *log, uint64_t position)
{
    const uint64_t end = log->end.position;

    if (position >= end || end - position > log->count)
        return NULL;
    return &log->entries[position % UPDATE_LOG_ENTRIES_MAX];
}

static void retire(struct update_log *log, struct block *block)
{
    if (!block->bytes) {
        block_release(block);
        return;
    }
    block_release(log->spare);
    log->spare = block;
}

static void drop_oldest(struct update_log *log)
{
    struct block *block =
        log->entries[(log->end.position - log->count) % UPDATE_LOG_ENTRIES_MAX].block;

    log->count--;
    retire(log, block);
}

void update_log_reset(struct update_log *log, struct history end)
{
    while (log->count > 0)
        drop_oldest(log);
    block_release(log->spare);
    log->spare = NULL;
    log->end = end;
    log->confirmed = log->replayable_from = 0;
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
    assert(history_equal(entry->before, log->end));
    log->entries[log->end.position++ % UPDATE_LOG_ENTRIES_MAX] =
        (struct logged){block, entry->before, log->appended_len};
    log->end.hash = entry->hash;
    if (contribution_alarm(entry->list, entry->count) == ALARM_NONE)
        for (uint32_t i = 0; i < entry->count; i++)
            log->end.samples += entry->list[i].samples;
    log->count++;
    log->appended_len += block->len;
    if (!entry_can_be_replayed(entry))
        log->replayable_from = log->end.position;
}

struct block *update_log_at(const struct update_log *log, uint64_t position)
{
    const struct logged *logged = logged_at(log, position);

    return logged ? logged->block : NULL;
}

void update_log_replace(struct update_log *log, uint64_t position, const struct block *block,
                        struct block *copy)
{
    struct logged *logged = &log->entries[position % UPDATE_LOG_ENTRIES_MAX];

    assert(copy->len == block->len);
    if (update_log_at(log, position) != block)
        return;
    retire(log, logged->block);
    logged->block = block_hold(copy);
}

bool update_log_continues(const struct update_log *log, struct history history)
{
    const struct logged *logged = logged_at(log, history.position);

    return history.position >= log->replayable_from &&
           history_equal(logged ? logged->before : log->end, history);
}

uint64_t update_log_len(const struct update_log *log, uint64_t from)
{
    const uint64_t oldest = log->end.position - log->count;
    const struct logged *first = logged_at(log, from > oldest ? from : oldest);

    return first ? log->appended_len - first->appended_len : 0;
}

bool update_log_is_long(const struct update_log *log, uint64_t from)
{
    const uint64_t count = from < log->end.position ? log->end.position - from : 0;
    const struct block *newest = update_log_at(log, log->end.position - 1);

    if (!newest || count <= (newest->bytes ? LONG_COUNT_MIN : LONG_FILES_MIN))
        return false;
    return count >= UPDATE_LOG_ENTRIES_MAX / 2 || update_log_len(log, from) > LONG_LEN;
}

bool update_log_prefers_file(const struct update_log *log, size_t len)
{
    return len > log->large_len;
}

struct block *update_log_new_file(const struct update_log *log, size_t len)
{
    return block_new_file(len, update_log_prefers_file(log, len) ? log->directory : NULL);
}

void update_log_trim(struct update_log *log, uint64_t needed)
{
    const uint32_t kept = log->confirmed == log->end.position ? 0 : 1;

    while (log->count > kept && log->end.position - log->count < needed &&
           (update_log_len(log, 0) > log->large_len || log->count > RECENT_COUNT))
        drop_oldest(log);
}
