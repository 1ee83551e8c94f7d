/* SPDX-License-Identifier: MIT */
#include "entry.h"

#include <cluster/collective/rotated.h>

enum {
    ENTRY_FIXED_LEN = 34,
    ALIGNMENT = 64,
    ENTRY_HEAD_MAX = ENTRY_FIXED_LEN + ELASTIC_MEMBERS_MAX * CONTRIBUTION_LEN_MAX,
    SNAPSHOT_TAIL_MAX = 32768
};

static size_t unpadded_len(uint32_t members)
{
    return ENTRY_FIXED_LEN + (size_t)members * CONTRIBUTION_LEN_MAX;
}

size_t entry_head_len(uint32_t members)
{
    return (unpadded_len(members) + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
}

bool entry_has_total(const struct entry *entry)
{
    for (uint32_t i = 0; i < entry->count; i++)
        if (entry->list[i].has_vector)
            return true;
    return false;
}

/* A member that is alone keeps its gradient to itself.  After local mode, the optimizers differ. */
bool entry_can_be_replayed(const struct entry *entry)
{
    if (entry->list->content == CONTENT_GRADIENT)
        return entry_has_total(entry);
    return !contribution_is_last_round(entry->list, entry->count);
}

static void wire_entry(struct wire_cursor *c, struct entry *entry)
{
    wire_history(c, &entry->before);
    wire_u64(c, &entry->hash);
    wire_narrow(c, &entry->codec, 1);
    wire_narrow(c, &entry->count, 1);
    if (!wire_check(c, entry->count >= 1 && entry->count <= ELASTIC_MEMBERS_MAX))
        return;
    for (uint32_t i = 0; i < entry->count; i++) {
        wire_contribution(c, &entry->list[i]);
        wire_check(c, entry->list[i].content == entry->list[0].content &&
                          entry->list[i].is_local == entry->list[0].is_local);
    }
    const enum exchange_content content = entry->list[0].content;

    wire_check(c, entry->codec == CODEC_F32 ||
                      (content == CONTENT_DELTA && codec_is_dense(entry->codec)) ||
                      (content == CONTENT_GRADIENT && codec_is_rotated(entry->codec)));
}

void entry_write(struct block *block, struct entry *entry)
{
    struct wire_cursor w = wire_writer(block->bytes, entry_head_len(entry->count));

    wire_entry(&w, entry);
    assert(w.len <= unpadded_len(entry->count));
    memset(block->bytes + w.len, 0, w.left);
}

bool entry_read(struct entry *out, const struct block *block, const struct buckets *round_buckets,
                const struct buckets *fine_buckets)
{
    uint8_t head[ENTRY_HEAD_MAX];
    const size_t len = block->len < sizeof head ? block->len : sizeof head;

    if (!block_read(block, 0, head, len))
        return false;
    struct wire_cursor r = wire_reader(head, len);

    wire_entry(&r, out);
    if (r.failed)
        return false;
    const struct buckets *buckets = codec_is_rotated(out->codec) ? fine_buckets : round_buckets;

    return block->len == entry_head_len(out->count) +
                             (entry_has_total(out) ? buckets_len(buckets, out->codec) : 0);
}

uint64_t entry_seed(uint64_t position, size_t idx)
{
    return hash_mix(position, idx);
}

void entry_decode_total(struct compressed_total total, const struct buckets *fine_buckets,
                        float *values)
{
    for (size_t idx = 0; idx < fine_buckets->count; idx++) {
        const struct bucket *bucket = &fine_buckets->list[idx];
        const struct rotation rotation = {total.codec, entry_seed(total.position, idx), 0};
        const uint8_t *bytes = total.bytes + bucket->offsets[total.codec];

        if (idx < fine_buckets->parameter_count)
            rotated_decode(rotation, bytes, values + bucket->first, bucket->count);
        else
            memcpy(values + bucket->first, bytes, bucket->count * sizeof *values);
    }
}

static void wire_tail(struct wire_cursor *c, struct snapshot *snapshot, struct progress *progress)
{
    wire_history(c, &snapshot->history);
    wire_progress(c, progress);
    wire_u64(c, &snapshot->origin);
    wire_u64(c, &snapshot->state_len);
}

/* The tail ends with its own length, since the caller's state is written first. */
bool snapshot_write(struct block *block, struct snapshot *snapshot, struct progress *progress,
                    const float *weights, size_t floats)
{
    uint8_t tail[SNAPSHOT_TAIL_MAX];
    struct wire_cursor w = wire_writer(tail, sizeof tail);
    const size_t weights_len = progress->is_local ? floats * sizeof(float) : 0;

    wire_tail(&w, snapshot, progress);
    uint64_t tail_len = w.len;

    wire_u64(&w, &tail_len);
    block->len = snapshot->state_len;
    return block_write(block, block->len, weights, weights_len) &&
           block_write(block, block->len, tail, w.len);
}

bool snapshot_read(struct snapshot *out, struct progress *progress, const struct block *block,
                   size_t floats)
{
    uint8_t tail[SNAPSHOT_TAIL_MAX];
    uint64_t tail_len = 0;

    if (block->len < sizeof tail_len)
        return false;
    const size_t end = block->len - sizeof tail_len;

    if (!block_read(block, end, &tail_len, sizeof tail_len) || tail_len > sizeof tail ||
        tail_len > end || !block_read(block, end - tail_len, tail, tail_len))
        return false;
    struct wire_cursor r = wire_reader(tail, tail_len);

    wire_tail(&r, out, progress);
    const size_t weights_len = progress->is_local ? floats * sizeof(float) : 0;

    return read_done(&r) && weights_len <= end - tail_len &&
           out->state_len == end - tail_len - weights_len;
}
