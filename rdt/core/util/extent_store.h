/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_EXTENT_STORE_H
#define RDT_CORE_EXTENT_STORE_H

/*
 * Memory for the extents of a connection's messages.
 *
 * DESIGN: the number of gaps follows the packets that are lost in a round trip, not the number of
 * messages.  They may be spread over thousands of messages, or all be in one.  So every set starts
 * with a short array of its own, and moves to longer ones from a pool as it fills.  The pool's
 * memory is not written before a set needs it.
 */

#include "extents.h"

#include <stddef.h>

enum {
    EXTENTS_SHORT = 4,    /* the capacity that a set starts with */
    EXTENTS_USUAL = 512,  /* a set grows beyond this only while half of the pool stays free */
    EXTENTS_LIMIT = 8192, /* the largest capacity */
};

struct extent_store {
    struct pool *pool; /* followed by its memory */
    uint32_t message_count;
    bool is_initialized;
};

/* The pool has EXTENTS_USUAL extents for each of `message_count` messages. */
size_t extent_store_bytes(uint32_t message_count);
void extent_store_init(struct extent_store *store, void *memory, uint32_t message_count);

/* Moves a set to a longer array, unless it has `limit` extents or the pool is exhausted. */
void extent_store_grow(struct extent_store *store, struct extents *set, uint32_t limit);

/* Call it before a change that can add one extent to the set. */
static inline void extent_store_reserve(struct extent_store *store, struct extents *set,
                                        uint32_t limit)
{
    if (set->count == set->capacity)
        extent_store_grow(store, set, limit);
}

/* Takes back the array of a set that is no longer used. */
void extent_store_give(struct extent_store *store, const struct extents *set);

#endif
