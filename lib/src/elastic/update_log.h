/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_UPDATE_LOG_H
#define LIB_ELASTIC_UPDATE_LOG_H

/* The latest entries of a member's history: for its caller, who applies them at its own pace, and
 * for members that are behind. */

#include "entry.h"

enum { UPDATE_LOG_ENTRIES_MAX = 4096 };

/* Starts zeroed, apart from `end`. */
struct update_log {
    struct history end;
    uint32_t count;
    size_t len;                                    /* of all its blocks */
    struct block *entries[UPDATE_LOG_ENTRIES_MAX]; /* by position, modulo their number */
    struct block *spare;                           /* saves faulting a large block in again */
};

/* Forgets all entries. */
void update_log_reset(struct update_log *log, struct history end);

/* As block_new. */
struct block *update_log_new_block(struct update_log *log, size_t len);

/* Takes the reference.  There must be space. */
void update_log_append(struct update_log *log, struct block *block, const struct entry *entry);

/* NULL: it is not kept. */
struct block *update_log_at(const struct update_log *log, uint64_t position);

/* Whether the entries that it keeps lead from this history to its own. */
bool update_log_continues(const struct update_log *log, struct history history);

/* Whether those from this position on are more than a member should keep. */
bool update_log_is_long(const struct update_log *log, uint64_t from);

/* Drops old entries that are before `needed`, but never the last. */
void update_log_trim(struct update_log *log, uint64_t needed);

#endif
