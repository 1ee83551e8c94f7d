/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/read_cache.h>

#include <assert.h>
#include <string.h>

enum { ALIGNMENT = 64 };

static struct read_cache_entry *find(struct read_cache *cache, const struct read_cache_name *name)
{
    for (uint64_t i = cache->end; i-- > cache->oldest;) {
        struct read_cache_entry *entry = &cache->entries[i % READ_CACHE_ENTRIES];

        if (memcmp(&entry->name, name, sizeof *name) == 0)
            return entry;
    }
    return NULL;
}

/* Frees an entry, and `len` bytes of the ring from next_offset on.  false: some are in use. */
static bool evict(struct read_cache *cache, size_t len)
{
    for (; cache->oldest < cache->end; cache->oldest++) {
        const struct read_cache_entry *oldest = &cache->entries[cache->oldest % READ_CACHE_ENTRIES];
        const size_t offset = (size_t)(oldest->bytes - cache->memory);
        const size_t free_len = (offset + cache->len - cache->next_offset) % cache->len;

        if (free_len >= len && cache->end - cache->oldest < READ_CACHE_ENTRIES)
            break;
        if (oldest->users > 0)
            return false;
    }
    return true;
}

static struct read_cache_entry *add(struct read_cache *cache, const struct read_cache_name *name)
{
    const size_t len = (panel_len(&name->panel) + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
    const size_t tail_len = cache->len - cache->next_offset;
    const bool wraps = len > tail_len;
    const size_t offset = wraps ? 0 : cache->next_offset;

    if (len > cache->len || (cache->commit && !cache->commit(cache, offset + len)))
        return NULL;
    if (!evict(cache, wraps ? tail_len + len : len))
        return NULL;
    struct read_cache_entry *entry = &cache->entries[cache->end++ % READ_CACHE_ENTRIES];
    entry->name = *name;
    entry->bytes = cache->memory + offset;
    entry->is_filled = false;
    cache->next_offset = offset + len;
    return entry;
}

struct read_cache_entry *read_cache_acquire(struct read_cache *cache,
                                            const struct read_cache_name *name)
{
    cache->set_locked(cache->mutex, true);
    struct read_cache_entry *entry = find(cache, name);
    if (!entry)
        entry = add(cache, name);
    else if (!entry->is_filled)
        entry = NULL;
    if (entry)
        entry->users++;
    cache->set_locked(cache->mutex, false);
    return entry;
}

void read_cache_release(struct read_cache *cache, struct read_cache_entry *entry)
{
    cache->set_locked(cache->mutex, true);
    assert(entry->users > 0);
    entry->users--;
    cache->set_locked(cache->mutex, false);
}

bool read_cache_clear(struct read_cache *cache)
{
    const bool was_used = cache->end > 0;

    cache->oldest = cache->end = cache->next_offset = 0;
    return was_used;
}
