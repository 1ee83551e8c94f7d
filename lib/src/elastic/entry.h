/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_ENTRY_H
#define LIB_ELASTIC_ENTRY_H

/*
 * The two things that one member can send another to bring it up to date: the entry of a finished
 * exchange, and a snapshot of the state.  Both are kept as they travel, in a shared block that does
 * not change once it is complete.  References are counted under the member's lock.
 */

#include "progress.h"

#include <stdalign.h>

struct block {
    uint32_t references;
    size_t len;
    alignas(max_align_t) uint8_t bytes[];
};

/* With one reference.  NULL: no memory. */
struct block *block_new(size_t len);
struct block *block_hold(struct block *block);
void block_release(struct block *block); /* may be NULL */

struct entry {
    struct history before;
    uint64_t hash; /* of the history after it */
    uint32_t count;
    struct contribution list[ELASTIC_MEMBERS_MAX]; /* by rank */
    float *total;                                  /* in the block; NULL: there is no vector */
};

/* `floats` is 0 for an exchange without a vector. */
size_t entry_len(uint32_t members, size_t floats);
float *entry_total(struct block *block, uint32_t members);

/* Writes everything but the total. */
void entry_write(struct block *block, struct entry *entry);
bool entry_read(struct entry *out, struct block *block, size_t floats);

struct snapshot {
    struct history history;
    const float *weights; /* that the group has agreed on, in local mode; otherwise NULL */
    const void *state;    /* the caller's */
    size_t state_len;
    uint64_t origin; /* as in struct trainer */
};

/* NULL: no memory. */
struct block *snapshot_write(struct snapshot *snapshot, struct progress *progress, size_t floats);

/* The pointers lead into the block. */
bool snapshot_read(struct snapshot *out, struct progress *progress, const struct block *block,
                   size_t floats);

#endif
