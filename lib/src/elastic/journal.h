/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_JOURNAL_H
#define LIB_ELASTIC_JOURNAL_H

/* The latest entries of a member's history: for its caller, who applies them at its own pace, and
 * for members that are behind. */

#include "entry.h"

enum { JOURNAL_ENTRIES_MAX = 4096 };

/* Starts zeroed, apart from `end`. */
struct journal {
    struct history end;
    uint32_t count;
    size_t len;                                 /* of all its blocks */
    struct block *entries[JOURNAL_ENTRIES_MAX]; /* by position, modulo their number */
    struct block *spare;                        /* saves faulting a large block in again */
};

/* Forgets all entries. */
void journal_reset(struct journal *journal, struct history end);

/* As block_new. */
struct block *journal_new_block(struct journal *journal, size_t len);

/* Takes the reference.  There must be space. */
void journal_append(struct journal *journal, struct block *block, uint64_t hash);

/* NULL: it is not kept. */
struct block *journal_at(const struct journal *journal, uint64_t position);

/* Whether the entries that it keeps lead from this history to its own. */
bool journal_continues(const struct journal *journal, struct history history);

/* Whether those from this position on are more than a member should keep. */
bool journal_is_long(const struct journal *journal, uint64_t from);

/* Drops old entries that are before `needed`, but never the last. */
void journal_trim(struct journal *journal, uint64_t needed);

#endif
