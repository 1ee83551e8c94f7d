/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_OPERAND_CACHE_H
#define COORDINATOR_DISPATCH_OPERAND_CACHE_H

/* The coordinator's record of what one node holds in its slots.  It starts zeroed. */

#include <cluster/proto/tiling.h>

/* Bytes of operands that are cached only because they might be repeated. */
enum { CACHE_SPECULATIVE_MAX = 256 << 20 };

struct cache_entry {
    uint64_t key; /* 0: cannot be used again */
    struct panel panel;
    bool kept;
    size_t len, sent; /* len 0: the slot is empty */
    uint32_t users;
    uint64_t used_at;
};

struct operand_cache {
    struct cache_entry entries[BLOCK_SLOTS];
    uint32_t end;   /* slots from here on have never been used */
    uint64_t bytes; /* in the slots */
    uint64_t clock;
};

/* NULL: the node does not have it. */
struct cache_entry *cache_find(struct operand_cache *cache, uint64_t key,
                               const struct panel *panel);

/* Needs an empty slot; two are left once cache_victim returns NULL. */
struct cache_entry *cache_add(struct operand_cache *cache, uint64_t key, const struct panel *panel,
                              bool kept);
void cache_use(struct operand_cache *cache, struct cache_entry *entry);
void cache_remove(struct operand_cache *cache, struct cache_entry *entry);
void cache_forget(struct operand_cache *cache, uint64_t key);

/* The next entry without users that must go for at most `limit` bytes to remain, or NULL.  Useless
 * ones go first, kept ones last, and otherwise the least recently used. */
struct cache_entry *cache_victim(struct operand_cache *cache, uint64_t limit);

#endif
