/* SPDX-License-Identifier: MIT */
#include "lifetimes.h"

#include "sizes.h"

#include <stdlib.h>

void lifetimes_add(struct lifetimes *items, size_t *at, uint32_t from, uint32_t to, size_t floats)
{
    assert(from <= to);
    *at = 0;
    if (floats > 0)
        items->list[items->count++] =
            (struct lifetime){.from = from, .to = to, .floats = whole_lines(floats), .at = at};
}

static int by_size(const void *left, const void *right)
{
    const struct lifetime *a = left, *b = right;

    if (a->floats != b->floats)
        return a->floats < b->floats ? 1 : -1;
    return (a->at > b->at) - (a->at < b->at); /* the same layout whatever qsort does with equals */
}

size_t lifetimes_place(struct lifetimes *items)
{
    struct lifetime *placed[LIFETIMES_MAX]; /* from the lowest to the highest */
    size_t top = 0;

    qsort(items->list, items->count, sizeof items->list[0], by_size);
    for (uint32_t i = 0; i < items->count; i++) {
        struct lifetime *item = &items->list[i];
        uint32_t next = i;

        for (uint32_t k = 0; k < i; k++) {
            const struct lifetime *other = placed[k];

            if (other->to < item->from || item->to < other->from)
                continue;
            if (*other->at >= *item->at + item->floats)
                break;
            if (*other->at + other->floats > *item->at)
                *item->at = *other->at + other->floats;
        }
        for (; next > 0 && *placed[next - 1]->at > *item->at; next--)
            placed[next] = placed[next - 1];
        placed[next] = item;
        if (*item->at + item->floats > top)
            top = *item->at + item->floats;
    }
    return top;
}
