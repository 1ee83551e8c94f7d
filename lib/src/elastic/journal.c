/* SPDX-License-Identifier: MIT */
#include "journal.h"

enum {
    /* Nobody needs these yet, but they spare a member that returns soon the whole state. */
    RECENT_LEN = 32 << 20,
    RECENT_COUNT = 256,
    LONG_LEN = 512 << 20,
    LONG_COUNT_MIN = 4
};

static struct block **slot(struct journal *journal, uint64_t position)
{
    return &journal->entries[position % JOURNAL_ENTRIES_MAX];
}

static void drop_oldest(struct journal *journal)
{
    struct block *block = *slot(journal, journal->end.position - journal->count--);

    journal->len -= block->len;
    block_release(journal->spare);
    journal->spare = block;
}

void journal_reset(struct journal *journal, struct history end)
{
    while (journal->count > 0)
        drop_oldest(journal);
    block_release(journal->spare);
    journal->spare = NULL;
    journal->end = end;
}

struct block *journal_new_block(struct journal *journal, size_t len)
{
    struct block *spare = journal->spare;

    journal->spare = NULL;
    if (spare && spare->references == 1 && spare->len == len)
        return spare;
    block_release(spare);
    return block_new(len);
}

void journal_append(struct journal *journal, struct block *block, uint64_t hash)
{
    assert(journal->count < JOURNAL_ENTRIES_MAX);
    *slot(journal, journal->end.position++) = block;
    journal->end.hash = hash;
    journal->count++;
    journal->len += block->len;
}

struct block *journal_at(const struct journal *journal, uint64_t position)
{
    const uint64_t end = journal->end.position;

    if (position >= end || end - position > journal->count)
        return NULL;
    return journal->entries[position % JOURNAL_ENTRIES_MAX];
}

bool journal_continues(const struct journal *journal, struct history history)
{
    const struct block *block = journal_at(journal, history.position);
    struct history before = journal->end;

    if (block) {
        struct wire_cursor r = wire_reader(block->bytes, block->len);

        wire_history(&r, &before);
    }
    return history_equal(before, history);
}

bool journal_is_long(const struct journal *journal, uint64_t from)
{
    const uint64_t count = from < journal->end.position ? journal->end.position - from : 0;

    if (count <= LONG_COUNT_MIN || journal->count == 0)
        return false;
    return count >= JOURNAL_ENTRIES_MAX / 2 || count * (journal->len / journal->count) > LONG_LEN;
}

void journal_trim(struct journal *journal, uint64_t needed)
{
    while (journal->count > 1 && journal->end.position - journal->count < needed &&
           (journal->len > RECENT_LEN || journal->count > RECENT_COUNT))
        drop_oldest(journal);
}
