/* SPDX-License-Identifier: MIT */
#include "extent_store.h"

#include "pool.h"

#include <string.h>

/* Growing needs the old and the new array at once, so there is space for one more message. */
static uint64_t region_bytes(uint32_t message_count)
{
    return ((uint64_t)message_count + 1) * EXTENTS_USUAL * sizeof(struct extent);
}

size_t extent_store_bytes(uint32_t message_count)
{
    return sizeof(struct pool) + pool_bytes(region_bytes(message_count));
}

void extent_store_init(struct extent_store *store, void *memory, uint32_t message_count)
{
    *store = (struct extent_store){.pool = memory, .message_count = message_count};
}

void extent_store_grow(struct extent_store *store, struct extents *set, uint32_t limit)
{
    const uint64_t region = region_bytes(store->message_count);
    const uint64_t bytes = pool_cost(2 * sizeof(struct extent) * set->capacity);
    const uint32_t capacity = (uint32_t)(bytes / sizeof(struct extent));
    struct extent *array;

    if (!store->is_initialized)
        pool_init(store->pool, store->pool + 1, region);
    store->is_initialized = true;
    if (capacity > limit)
        return;
    if (capacity > EXTENTS_USUAL && store->pool->free_bytes < region / 2 + bytes)
        return;
    array = pool_take(store->pool, bytes, (struct pool_owner){.connection = POOL_NO_OWNER});
    if (!array)
        return;
    memcpy(array, set->at, set->count * sizeof *array);
    extent_store_give(store, set);
    set->at = array;
    set->capacity = capacity;
}

void extent_store_give(struct extent_store *store, const struct extents *set)
{
    if (set->capacity > EXTENTS_SHORT)
        pool_give(store->pool, set->at);
}
