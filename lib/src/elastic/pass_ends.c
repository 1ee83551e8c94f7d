/* SPDX-License-Identifier: MIT */
#include "pass_ends.h"

#include <string.h>

enum { UNPINNED_MAX = 2 };

static void drop(struct pass_ends *ends, uint32_t idx)
{
    block_release(ends->list[idx].snapshot);
    ends->count--;
    memmove(&ends->list[idx], &ends->list[idx + 1], (ends->count - idx) * sizeof *ends->list);
}

void pass_ends_add(struct pass_ends *ends, struct pass_end end)
{
    uint32_t unpinned = !end.is_pinned;

    for (uint32_t i = ends->count; i-- > 0;)
        if (!ends->list[i].is_pinned && ++unpinned > UNPINNED_MAX)
            drop(ends, i);
    if (ends->count == ELASTIC_PASSES_MAX)
        drop(ends, 0);
    block_hold(end.snapshot);
    ends->list[ends->count++] = end;
}

void pass_ends_retain(struct pass_ends *ends, const struct elastic_passes *passes,
                      bool keeps_others)
{
    for (uint32_t i = ends->count; i-- > 0;) {
        if (elastic_passes_include(passes, ends->list[i].pass))
            ends->list[i].is_pinned = true;
        else if (!keeps_others)
            drop(ends, i);
    }
}

void pass_ends_drop(struct pass_ends *ends, uint32_t pass)
{
    for (uint32_t i = ends->count; i-- > 0;)
        if (ends->list[i].pass == pass)
            drop(ends, i);
}

void pass_ends_truncate(struct pass_ends *ends, uint64_t position)
{
    while (ends->count > 0 && ends->list[ends->count - 1].position > position)
        drop(ends, ends->count - 1);
}

struct block *pass_ends_find(const struct pass_ends *ends, uint32_t pass)
{
    for (uint32_t i = 0; i < ends->count; i++)
        if (ends->list[i].pass == pass)
            return ends->list[i].snapshot;
    return NULL;
}

struct block *pass_ends_first_after(const struct pass_ends *ends, uint64_t position)
{
    for (uint32_t i = 0; i < ends->count; i++)
        if (ends->list[i].position > position)
            return ends->list[i].snapshot;
    return NULL;
}

struct elastic_passes pass_ends_list(const struct pass_ends *ends)
{
    struct elastic_passes passes = {.count = 0};

    for (uint32_t i = 0; i < ends->count; i++)
        elastic_passes_add(&passes, ends->list[i].pass);
    return passes;
}
