/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_EXTENT_STORE_H
#define RDT_CORE_EXTENT_STORE_H

/*
 * Memory for the extents of a connection's messages.  A large message may need kilobytes of them
 * and a small one only a few, so thousands of slots each have a short array and share the long
 * ones. With a long array for every slot, each keeps its own.  Nothing is written before it is
 * used.
 */

#include "extents.h"

#include <stddef.h>

struct extent_store_config {
    uint32_t slot_count;
    uint32_t long_count;    /* at most slot_count */
    uint32_t long_capacity; /* extents in one array */
    uint32_t short_capacity;
};

struct extent_store {
    struct extent_store_config config;
    struct extent *memory;  /* the long arrays, then the short ones */
    uint32_t touched_count; /* long arrays that were ever lent */
    uint32_t lent_count;
    uint32_t first_free; /* a returned array holds the index of the next one */
};

size_t extent_store_bytes(const struct extent_store_config *config);
void extent_store_init(struct extent_store *store, void *memory,
                       const struct extent_store_config *config);

/* An empty set for the message in `slot`.  It is short if no long array is free. */
struct extents extent_store_take(struct extent_store *store, uint32_t slot, bool wants_long);
void extent_store_give(struct extent_store *store, struct extent *array);

#endif
