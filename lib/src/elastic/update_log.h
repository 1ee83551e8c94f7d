/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_UPDATE_LOG_H
#define LIB_ELASTIC_UPDATE_LOG_H

/* The latest entries of a member's history: for its caller, who applies them at its own pace, and
 * for members that are behind. */

#include "entry.h"

enum { UPDATE_LOG_ENTRIES_MAX = 4096, UPDATE_LOG_DIRECTORY_MAX = 4000 };

/* Starts zeroed, apart from `end` and the limits.  It keeps the positions end - count to end. */
struct update_log {
    struct history end;
    uint32_t count;
    /* Entries that nobody needs yet are kept up to this length, to spare a member that returns soon
     * the whole state.  Longer blocks go to files when they have to wait. */
    size_t large_len;
    size_t usual_snapshot_len;
    char directory[UPDATE_LOG_DIRECTORY_MAX]; /* for files; "": the default */
    uint64_t appended_len;
    uint64_t confirmed;       /* every member of the exchanges before this one has finished them */
    uint64_t replayable_from; /* the entry before this position cannot be replayed */
    struct logged {
        struct block *block;
        struct history before;
        uint64_t appended_len;         /* of the log, before it */
    } entries[UPDATE_LOG_ENTRIES_MAX]; /* by position, modulo their number */
    struct block *spare;               /* saves faulting a large block in again */
};

/* Forgets all entries. */
void update_log_reset(struct update_log *log, struct history end);

/* As block_new. */
struct block *update_log_new_block(struct update_log *log, size_t len);

/* Takes the reference.  There must be space. */
void update_log_append(struct update_log *log, struct block *block, const struct entry *entry);

/* NULL: it is not kept. */
struct block *update_log_at(const struct update_log *log, uint64_t position);

/* Puts a copy in the place of a block, if that is still kept there. */
void update_log_replace(struct update_log *log, uint64_t position, const struct block *block,
                        struct block *copy);

/* Whether the entries that it keeps lead from this history to its own. */
bool update_log_continues(const struct update_log *log, struct history history);

/* The bytes of those from this position on. */
uint64_t update_log_len(const struct update_log *log, uint64_t from);

/* Whether they are more than a member should keep for its caller. */
bool update_log_is_long(const struct update_log *log, uint64_t from);

/* Whether a block of this length goes to a file when it has to wait. */
bool update_log_prefers_file(const struct update_log *log, size_t len);

/* As block_new_file, but in memory unless it prefers a file.  It reads only the limits. */
struct block *update_log_new_file(const struct update_log *log, size_t len);

/* Drops old entries that are before `needed`.  The last one stays until it is confirmed, because
 * after a failure another member may be one exchange behind. */
void update_log_trim(struct update_log *log, uint64_t needed);

#endif
