/* SPDX-License-Identifier: MIT */
#include "heap.h"

#include <assert.h>
#include <stdbool.h>
#include <stdlib.h>

static bool is_before(struct heap_entry a, struct heap_entry b)
{
    return a.key < b.key || (a.key == b.key && a.serial < b.serial);
}

void heap_push(struct heap *heap, uint64_t key, void *item)
{
    const struct heap_entry entry = {key, heap->serial++, item};
    size_t at = heap->count++;

    if (at == heap->capacity) {
        heap->capacity = 2 * at + 1;
        struct heap_entry *larger = realloc(heap->entries, heap->capacity * sizeof entry);

        if (!larger)
            abort();
        heap->entries = larger;
    }
    for (; at > 0 && is_before(entry, heap->entries[(at - 1) / 2]); at = (at - 1) / 2)
        heap->entries[at] = heap->entries[(at - 1) / 2];
    heap->entries[at] = entry;
}

uint64_t heap_least(const struct heap *heap)
{
    return heap->count > 0 ? heap->entries[0].key : UINT64_MAX;
}

void *heap_pop(struct heap *heap)
{
    assert(heap->count > 0);
    struct heap_entry *entries = heap->entries;
    const struct heap_entry first = entries[0], last = entries[--heap->count];
    size_t at = 0;

    for (size_t child; (child = 2 * at + 1) < heap->count; at = child) {
        child += child + 1 < heap->count && is_before(entries[child + 1], entries[child]);
        if (!is_before(entries[child], last))
            break;
        entries[at] = entries[child];
    }
    entries[at] = last;
    return first.item;
}

void heap_close(struct heap *heap)
{
    free(heap->entries);
}
