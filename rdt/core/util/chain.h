/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CHAIN_H
#define RDT_CORE_CHAIN_H

/*
 * Doubly linked lists of slots of an array: every element carries the links, a chain is two ends.
 * Whoever links also knows whether a slot is in a chain; this does not.
 */

#include <stddef.h>
#include <stdint.h>

#define CHAIN_NIL UINT32_MAX

struct chain_link {
    uint32_t prev;
    uint32_t next;
};

struct chain {
    uint32_t head;
    uint32_t tail;
};

/* Where the links of an array are: those of slot 0, and the bytes from one slot to the next. */
struct chain_array {
    struct chain_link *first;
    size_t stride;
};

#define CHAIN_ARRAY(array, link)                                                                   \
    ((struct chain_array){.first = &(array)->link, .stride = sizeof *(array)})

/* Tables of messages start with so many chains at most, and double as slots come into use. */
enum { CHAIN_BUCKETS_FIRST = 64 };

/* How many chains a hash table has for so many links: a power of two. */
static inline uint32_t chain_buckets(uint32_t links)
{
    uint32_t buckets = 4;

    while (buckets < links)
        buckets *= 2;
    return buckets;
}

static inline struct chain chain_empty(void)
{
    return (struct chain){CHAIN_NIL, CHAIN_NIL};
}

static inline struct chain_link *chain_at(struct chain_array array, uint32_t slot)
{
    return (struct chain_link *)(void *)((uint8_t *)array.first + slot * array.stride);
}

static inline void chain_push_back(struct chain *chain, struct chain_array array, uint32_t slot)
{
    *chain_at(array, slot) = (struct chain_link){.prev = chain->tail, .next = CHAIN_NIL};
    if (chain->tail != CHAIN_NIL)
        chain_at(array, chain->tail)->next = slot;
    else
        chain->head = slot;
    chain->tail = slot;
}

static inline void chain_push_front(struct chain *chain, struct chain_array array, uint32_t slot)
{
    *chain_at(array, slot) = (struct chain_link){.prev = CHAIN_NIL, .next = chain->head};
    if (chain->head != CHAIN_NIL)
        chain_at(array, chain->head)->prev = slot;
    else
        chain->tail = slot;
    chain->head = slot;
}

/* With `prev` CHAIN_NIL, the slot becomes the head. */
static inline void chain_insert_after(struct chain *chain, struct chain_array array, uint32_t prev,
                                      uint32_t slot)
{
    uint32_t *forward = prev == CHAIN_NIL ? &chain->head : &chain_at(array, prev)->next;
    const uint32_t next = *forward;
    uint32_t *backward = next == CHAIN_NIL ? &chain->tail : &chain_at(array, next)->prev;

    *chain_at(array, slot) = (struct chain_link){.prev = prev, .next = next};
    *forward = slot;
    *backward = slot;
}

static inline void chain_unlink(struct chain *chain, struct chain_array array, uint32_t slot)
{
    const struct chain_link link = *chain_at(array, slot);

    if (link.prev != CHAIN_NIL)
        chain_at(array, link.prev)->next = link.next;
    else
        chain->head = link.next;
    if (link.next != CHAIN_NIL)
        chain_at(array, link.next)->prev = link.prev;
    else
        chain->tail = link.prev;
}

#endif
