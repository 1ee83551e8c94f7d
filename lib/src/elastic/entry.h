/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_ENTRY_H
#define LIB_ELASTIC_ENTRY_H

/*
 * The two things that one member can send another to bring it up to date: the entry of a finished
 * exchange, and a snapshot of the state.  Both are kept as they travel, in a block that does not
 * change once it is complete.
 */

#include "block.h"
#include "buckets.h"
#include "progress.h"

struct entry {
    struct history before;
    uint64_t hash;         /* of the history after it */
    enum codec_kind codec; /* of the total; F32 or a rotated one for a gradient */
    uint32_t count;
    struct contribution list[ELASTIC_MEMBERS_MAX]; /* by rank */
};

/* Where the total starts in the block. */
size_t entry_head_len(uint32_t members);

bool entry_has_total(const struct entry *entry);

/* Whether it brings a member that had no part in it to the same state. */
bool entry_can_be_replayed(const struct entry *entry);

/* Writes everything but the total. */
void entry_write(struct block *block, struct entry *entry);
bool entry_read(struct entry *out, const struct block *block, const struct buckets *round_buckets,
                const struct buckets *fine_buckets);

/* With which a fine bucket is compressed in the exchange at this position. */
uint64_t entry_seed(uint64_t position, size_t idx);

/* The total of an entry with a rotated codec. */
struct compressed_total {
    const uint8_t *bytes;
    enum codec_kind codec;
    uint64_t position;
};

void entry_decode_total(struct compressed_total total, const struct buckets *fine_buckets,
                        float *values);

/* Its block is a file that starts with the caller's state.  In local mode the agreed weights
 * follow. */
struct snapshot {
    struct history history;
    uint64_t origin; /* as in struct trainer */
    uint64_t state_len;
};

/* Adds the rest behind the caller's state.  `weights` is NULL unless the progress is local.  false:
 * an I/O error. */
bool snapshot_write(struct block *block, struct snapshot *snapshot, struct progress *progress,
                    const float *weights, size_t floats);

bool snapshot_read(struct snapshot *out, struct progress *progress, const struct block *block,
                   size_t floats);

#endif
