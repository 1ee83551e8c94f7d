/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_READ_CACHE_H
#define COORDINATOR_DISPATCH_READ_CACHE_H

/*
 * The panels that the coordinator's threads have recently read.  A panel of a wide file takes a
 * system call for each row, and every tile in its row or column of C needs it.
 *
 * The memory is a ring, in which a new panel replaces the oldest.  No thread waits for another: if
 * its panel is still being read, or the oldest is in use, it does without the cache.
 */

#include <cluster/proto/tiling.h>

enum { READ_CACHE_ENTRIES = 1024 };

struct read_cache_name {
    uint64_t operation, operand;
    struct panel panel;
};

struct read_cache_entry {
    struct read_cache_name name;
    uint8_t *bytes;
    uint32_t users;
    _Atomic bool is_filled;
};

/* The owner zeroes it and fills in the first group. */
struct read_cache {
    uint8_t *memory; /* borrowed, and aligned to 64 */
    size_t len;
    void (*set_locked)(void *mutex, bool is_locked);
    void *mutex;
    /* Unless NULL, it is asked to make the first `len` bytes writable before they are used. */
    bool (*commit)(struct read_cache *cache, size_t len);
    size_t committed_len; /* for that function */

    uint64_t oldest, end; /* they count entries, and wrap around `entries` */
    size_t next_offset;
    struct read_cache_entry entries[READ_CACHE_ENTRIES];
};

/* NULL: read the panel elsewhere.  If the entry is not filled, the caller does that and marks it.
 */
struct read_cache_entry *read_cache_acquire(struct read_cache *cache,
                                            const struct read_cache_name *name);
void read_cache_release(struct read_cache *cache, struct read_cache_entry *entry);

/* While no thread uses it.  Returns whether its memory had been written to. */
bool read_cache_clear(struct read_cache *cache);

#endif
