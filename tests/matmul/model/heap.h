/* SPDX-License-Identifier: MIT */
#ifndef TESTS_MATMUL_MODEL_HEAP_H
#define TESTS_MATMUL_MODEL_HEAP_H

/* A priority queue of borrowed items.  Equal keys leave in their order of arrival. */

#include <stddef.h>
#include <stdint.h>

/* It starts zeroed. */
struct heap {
    struct heap_entry {
        uint64_t key, serial;
        void *item;
    } * entries;
    size_t count, capacity;
    uint64_t serial;
};

void heap_push(struct heap *heap, uint64_t key, void *item);

/* UINT64_MAX: it is empty. */
uint64_t heap_least(const struct heap *heap);
void *heap_pop(struct heap *heap);
void heap_close(struct heap *heap);

#endif
