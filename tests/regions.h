/* SPDX-License-Identifier: MIT */
#ifndef TESTS_REGIONS_H
#define TESTS_REGIONS_H

/*
 * The memory of endpoints in tests that open thousands of them, one after the other.  An endpoint
 * has tens of megabytes of address space and touches little of it, but the address sanitizer marks
 * all of it, when it is taken and when it is given back.  So it is kept for the next one of that
 * size, which finds it dirty, as rdt must not mind.  Not for several threads.
 */

#include <rdt/rdt.h>
#include <stdlib.h>

enum { REGIONS = 64 };

struct region {
    void *memory;
    size_t size;
    bool is_used;
};

static inline void *region_take(void *ctx, size_t size)
{
    struct region *regions = ctx, *free_one = NULL;

    for (int i = 0; i < REGIONS; i++) {
        if (regions[i].is_used)
            continue;
        free_one = &regions[i];
        if (free_one->size == size)
            break;
    }
    if (!free_one)
        return NULL;
    if (free_one->size != size) {
        free(free_one->memory);
        *free_one =
            (struct region){.memory = aligned_alloc(64, (size + 63) / 64 * 64), .size = size};
    }
    free_one->is_used = free_one->memory != NULL;
    return free_one->memory;
}

static inline void region_give(void *ctx, void *memory)
{
    struct region *regions = ctx;

    for (int i = 0; i < REGIONS; i++) {
        if (memory && regions[i].memory == memory)
            regions[i].is_used = false;
    }
}

static inline struct region *all_regions(void)
{
    static struct region regions[REGIONS];

    return regions;
}

/* Otherwise the leak check at exit reads all their bytes, which takes longer than most tests. */
static inline void free_unused_regions(void)
{
    struct region *regions = all_regions();

    for (int i = 0; i < REGIONS; i++) {
        if (regions[i].is_used)
            continue;
        free(regions[i].memory);
        regions[i] = (struct region){0};
    }
}

static inline struct rdt_allocator regions_allocator(void)
{
    static bool will_free;

    if (!will_free)
        will_free = atexit(free_unused_regions) == 0;
    return (struct rdt_allocator){.alloc = region_take, .free = region_give, .ctx = all_regions()};
}

#endif
