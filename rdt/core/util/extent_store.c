/* SPDX-License-Identifier: MIT */
#include "extent_store.h"

static bool is_shared(const struct extent_store_config *config)
{
    return config->long_count < config->slot_count;
}

static struct extent *long_array(const struct extent_store *store, uint32_t index)
{
    return store->memory + (size_t)index * store->config.long_capacity;
}

size_t extent_store_bytes(const struct extent_store_config *config)
{
    const size_t short_count = is_shared(config) ? config->slot_count : 0;

    return sizeof(struct extent) * ((size_t)config->long_count * config->long_capacity +
                                    short_count * config->short_capacity);
}

void extent_store_init(struct extent_store *store, void *memory,
                       const struct extent_store_config *config)
{
    *store = (struct extent_store){.config = *config, .memory = memory};
}

static uint32_t lend(struct extent_store *store)
{
    const uint32_t index = store->first_free;

    if (store->lent_count++ == store->touched_count)
        return store->touched_count++;
    store->first_free = long_array(store, index)->first;
    return index;
}

struct extents extent_store_take(struct extent_store *store, uint32_t slot, bool wants_long)
{
    const struct extent_store_config *config = &store->config;
    struct extents set = {.capacity = config->long_capacity};

    if (!is_shared(config)) {
        set.at = long_array(store, slot);
    } else if (wants_long && store->lent_count < config->long_count) {
        set.at = long_array(store, lend(store));
    } else {
        set.at = long_array(store, config->long_count) + (size_t)slot * config->short_capacity;
        set.capacity = config->short_capacity;
    }
    return set;
}

void extent_store_give(struct extent_store *store, struct extent *array)
{
    if (!is_shared(&store->config) || array >= long_array(store, store->config.long_count))
        return;
    array->first = store->first_free;
    store->first_free = (uint32_t)((size_t)(array - store->memory) / store->config.long_capacity);
    store->lent_count--;
}
