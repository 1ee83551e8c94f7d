/* SPDX-License-Identifier: MIT */
/*
 * Where messages are to land; see posts.h.
 */
#include "posts.h"

#include "../util/chain.h"

#include <assert.h>
#include <string.h>

#define NIL UINT32_MAX

size_t posts_bytes(uint32_t capacity)
{
    const size_t numbers = (size_t)capacity + chain_buckets(capacity);

    return capacity * sizeof(struct post) + (numbers + 1) / 2 * 2 * sizeof(uint32_t);
}

void posts_init(struct posts *posts, void *memory, uint32_t capacity)
{
    *posts =
        (struct posts){.at = memory, .capacity = capacity, .mask = chain_buckets(capacity) - 1};
    posts->free_slots = (uint32_t *)(void *)(posts->at + capacity);
    posts->buckets = posts->free_slots + capacity;
}

/* Where the post is linked from; the link is NIL when there is none. */
static uint32_t *find(const struct posts *posts, unsigned channel, uint64_t tag)
{
    const uint64_t mixed = (tag ^ channel) * 0x9E3779B97F4A7C15u;
    uint32_t *at = &posts->buckets[(uint32_t)(mixed >> 32) & posts->mask];

    while (*at != NIL) {
        const struct rdt_landing *landing = &posts->at[*at].landing;

        if (landing->channel == channel && landing->tag == tag)
            break;
        at = &posts->at[*at].hash_next;
    }
    return at;
}

const struct rdt_landing *posts_find(const struct posts *posts, unsigned channel, uint64_t tag)
{
    uint32_t slot;

    if (posts->touched == 0)
        return NULL;
    slot = *find(posts, channel, tag);
    return slot != NIL ? &posts->at[slot].landing : NULL;
}

int posts_add(struct posts *posts, const struct rdt_landing *landing)
{
    uint32_t *at;
    uint32_t slot;

    if (posts->free_count > 0)
        slot = posts->free_slots[--posts->free_count];
    else if (posts->touched < posts->capacity)
        slot = posts->touched++;
    else
        return RDT_ELIMIT;
    if (slot == 0 && posts->touched == 1)
        memset(posts->buckets, 0xff, (posts->mask + 1) * sizeof(uint32_t));
    at = find(posts, landing->channel, landing->tag);
    assert(*at == NIL);
    posts->at[slot] = (struct post){.landing = *landing, .hash_next = NIL};
    *at = slot;
    return 0;
}

struct rdt_landing posts_take(struct posts *posts, unsigned channel, uint64_t tag)
{
    uint32_t *at = find(posts, channel, tag);
    const uint32_t slot = *at;

    assert(slot != NIL);
    *at = posts->at[slot].hash_next;
    posts->free_slots[posts->free_count++] = slot;
    return posts->at[slot].landing;
}
