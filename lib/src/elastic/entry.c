/* SPDX-License-Identifier: MIT */
#include "entry.h"

#include <stdlib.h>

enum { ENTRY_HEAD_LEN = 33, ALIGNMENT = 64, SNAPSHOT_HEAD_MAX = 32768 };

static size_t padded(size_t len)
{
    return (len + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
}

struct block *block_new(size_t len)
{
    struct block *block = len < SIZE_MAX / 2 ? malloc(sizeof *block + len) : NULL;

    if (block) {
        block->references = 1;
        block->len = len;
    }
    return block;
}

struct block *block_hold(struct block *block)
{
    assert(block->references > 0);
    block->references++;
    return block;
}

void block_release(struct block *block)
{
    if (block && --block->references == 0)
        free(block);
}

size_t entry_len(uint32_t members, size_t floats)
{
    return padded(ENTRY_HEAD_LEN + (size_t)members * CONTRIBUTION_LEN) + floats * sizeof(float);
}

float *entry_total(struct block *block, uint32_t members)
{
    return (float *)(void *)(block->bytes + entry_len(members, 0));
}

static void wire_entry(struct wire_cursor *c, struct entry *entry)
{
    wire_history(c, &entry->before);
    wire_u64(c, &entry->hash);
    wire_narrow(c, &entry->count, 1);
    if (!wire_check(c, entry->count >= 1 && entry->count <= ELASTIC_MEMBERS_MAX))
        return;
    for (uint32_t i = 0; i < entry->count; i++) {
        wire_contribution(c, &entry->list[i]);
        wire_check(c, entry->list[i].content == entry->list[0].content &&
                          entry->list[i].is_local == entry->list[0].is_local);
    }
}

void entry_write(struct block *block, struct entry *entry)
{
    struct wire_cursor w = wire_writer(block->bytes, entry_len(entry->count, 0));

    wire_entry(&w, entry);
    assert(w.len == ENTRY_HEAD_LEN + (size_t)entry->count * CONTRIBUTION_LEN);
    memset(block->bytes + w.len, 0, w.left);
}

bool entry_read(struct entry *out, struct block *block, size_t floats)
{
    struct wire_cursor r = wire_reader(block->bytes, block->len);

    wire_entry(&r, out);
    if (r.failed)
        return false;
    const bool has_total = out->list[0].content != CONTENT_SETTINGS;

    if (block->len != entry_len(out->count, has_total ? floats : 0))
        return false;
    out->total = has_total ? entry_total(block, out->count) : NULL;
    return true;
}

struct block *snapshot_write(struct snapshot *snapshot, struct progress *progress, size_t floats)
{
    uint8_t head[SNAPSHOT_HEAD_MAX] = {0};
    struct wire_cursor w = wire_writer(head, sizeof head);
    const size_t weights_len = progress->is_local ? floats * sizeof(float) : 0;

    wire_history(&w, &snapshot->history);
    wire_progress(&w, progress);
    wire_u64(&w, &snapshot->origin);
    const size_t head_len = padded(w.len);
    struct block *block = block_new(head_len + weights_len + snapshot->state_len);

    if (!block)
        return NULL;
    w = wire_writer(block->bytes, block->len);
    write_bytes(&w, head, head_len);
    write_bytes(&w, snapshot->weights, weights_len);
    write_bytes(&w, snapshot->state, snapshot->state_len);
    return block;
}

bool snapshot_read(struct snapshot *out, struct progress *progress, const struct block *block,
                   size_t floats)
{
    struct wire_cursor r = wire_reader(block->bytes, block->len);

    wire_history(&r, &out->history);
    wire_progress(&r, progress);
    wire_u64(&r, &out->origin);
    const size_t head_len = block->len - r.left;

    read_bytes(&r, padded(head_len) - head_len);
    out->weights = progress->is_local ? (const void *)read_bytes(&r, floats * sizeof(float)) : NULL;
    out->state = r.next;
    out->state_len = r.left;
    return !r.failed;
}
