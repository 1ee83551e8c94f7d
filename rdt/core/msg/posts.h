/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_POSTS_H
#define RDT_CORE_POSTS_H

/*
 * Buffers that were posted and that no message has claimed, by (channel, tag).
 */

#include <rdt/rdt.h>

struct post {
    struct rdt_landing landing;
    uint32_t hash_next;
};

struct posts {
    struct post *at;
    uint32_t *buckets; /* not written before the first post */
    uint32_t *free_slots;
    uint32_t mask;
    uint32_t capacity;
    uint32_t free_count;
    uint32_t touched; /* slots that were ever used */
};

/* A multiple of 8. */
size_t posts_bytes(uint32_t capacity);

/* `memory` is borrowed; what it holds does not matter. */
void posts_init(struct posts *posts, void *memory, uint32_t capacity);

/* NULL: there is none. */
const struct rdt_landing *posts_find(const struct posts *posts, unsigned channel, uint64_t tag);

/* One that posts_find does not know.  RDT_ELIMIT. */
int posts_add(struct posts *posts, const struct rdt_landing *landing);

/* Takes the one that posts_find knows out. */
struct rdt_landing posts_take(struct posts *posts, unsigned channel, uint64_t tag);

#endif
