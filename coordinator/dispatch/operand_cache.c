/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/operand_cache.h>

#include <assert.h>
#include <string.h>

static_assert(2 * BLOCK_DEPTH_MAX + 2 <= BLOCK_SLOTS, "slots in use never fill the cache");

struct cache_entry *cache_find(struct operand_cache *cache, uint64_t key, const struct panel *panel)
{
    for (uint32_t i = 0; key != 0 && i < cache->end; i++) {
        struct cache_entry *entry = &cache->entries[i];

        if (entry->key == key && memcmp(&entry->panel, panel, sizeof *panel) == 0)
            return entry;
    }
    return NULL;
}

struct cache_entry *cache_add(struct operand_cache *cache, uint64_t key, const struct panel *panel,
                              bool kept)
{
    uint32_t slot = 0;

    while (slot < cache->end && cache->entries[slot].len > 0)
        slot++;
    assert(slot < BLOCK_SLOTS);
    cache->end += slot == cache->end;
    cache->entries[slot] = (struct cache_entry){
        .key = key, .panel = *panel, .kept = kept, .len = panel->rows * panel->row_len};
    cache->bytes += cache->entries[slot].len;
    return &cache->entries[slot];
}

void cache_use(struct operand_cache *cache, struct cache_entry *entry)
{
    entry->users++;
    entry->used_at = ++cache->clock;
}

void cache_remove(struct operand_cache *cache, struct cache_entry *entry)
{
    cache->bytes -= entry->len;
    *entry = (struct cache_entry){.len = 0};
}

void cache_forget(struct operand_cache *cache, uint64_t key)
{
    for (uint32_t i = 0; i < cache->end; i++)
        if (cache->entries[i].key == key)
            cache->entries[i].key = 0;
}

struct cache_entry *cache_victim(struct operand_cache *cache, uint64_t limit)
{
    struct cache_entry *victim = NULL;
    uint64_t speculative = 0;
    uint32_t count = 0;

    for (struct cache_entry *entry = cache->entries; entry < cache->entries + cache->end; entry++) {
        count += entry->len > 0;
        if (entry->len == 0 || entry->users > 0)
            continue;
        if (entry->key == 0)
            return entry;
        speculative += entry->kept ? 0 : entry->len;
        if (!victim ||
            (entry->kept == victim->kept ? entry->used_at < victim->used_at : victim->kept))
            victim = entry;
    }
    if (cache->bytes > limit || speculative > CACHE_SPECULATIVE_MAX || count + 2 > BLOCK_SLOTS)
        return victim;
    return NULL;
}
