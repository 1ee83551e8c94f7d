/* SPDX-License-Identifier: MIT */
#include <cluster/collective/layout.h>

bool layout_is_valid(const struct layout *layout, uint32_t size)
{
    const uint16_t *hosts = layout->first[LAYOUT_HOST], *zones = layout->first[LAYOUT_ZONE];

    if (size > LAYOUT_RANKS_MAX)
        return false;
    for (uint32_t rank = 0; rank < size; rank++) {
        const uint32_t host = hosts[rank], zone = zones[rank];

        if (host > rank || zone > host)
            return false;
        if (hosts[host] != host || zones[zone] != zone || zones[host] != zone)
            return false;
    }
    return true;
}

bool layout_equal(const struct layout *a, const struct layout *b, uint32_t size)
{
    const size_t len = size * sizeof **a->first;

    return memcmp(a->first[LAYOUT_HOST], b->first[LAYOUT_HOST], len) == 0 &&
           memcmp(a->first[LAYOUT_ZONE], b->first[LAYOUT_ZONE], len) == 0;
}

uint32_t layout_count(const struct layout *layout, uint32_t size, enum layout_level level)
{
    uint32_t count = 0;

    for (uint32_t rank = 0; rank < size; rank++)
        count += layout->first[level][rank] == rank;
    return count;
}

uint32_t layout_index(const struct layout *layout, enum layout_level level, uint32_t rank)
{
    return layout_count(layout, layout->first[level][rank], level);
}

bool layout_is_flat(const struct layout *layout, uint32_t size)
{
    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        const uint32_t count = layout_count(layout, size, (enum layout_level)level);

        if (count > 1 && count < size)
            return false;
    }
    return true;
}

void layout_select(const struct layout *all, const uint32_t *ranks, uint32_t size,
                   struct layout *out)
{
    assert(out != all);
    assert(size <= LAYOUT_RANKS_MAX);
    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        uint16_t new_first[LAYOUT_RANKS_MAX]; /* by the lowest rank in `all` */

        for (uint32_t rank = size; rank-- > 0;)
            new_first[all->first[level][ranks[rank]]] = (uint16_t)rank;
        for (uint32_t rank = 0; rank < size; rank++)
            out->first[level][rank] = new_first[all->first[level][ranks[rank]]];
    }
}

static uint32_t order_key(const struct layout *layout, uint32_t rank)
{
    return layout->first[LAYOUT_ZONE][rank] * (uint32_t)LAYOUT_RANKS_MAX +
           layout->first[LAYOUT_HOST][rank];
}

/* An insertion sort is stable, and fast for ranks that are nearly in order. */
void layout_order(const struct layout *layout, uint32_t size, uint32_t *ranks)
{
    for (uint32_t rank = 0; rank < size; rank++) {
        uint32_t at = rank;

        for (; at > 0 && order_key(layout, ranks[at - 1]) > order_key(layout, rank); at--)
            ranks[at] = ranks[at - 1];
        ranks[at] = rank;
    }
}

void wire_layout(struct wire_cursor *c, struct layout *layout, uint32_t size)
{
    assert(size <= LAYOUT_RANKS_MAX);
    for (uint32_t rank = 0; rank < size; rank++) {
        wire_u16(c, &layout->first[LAYOUT_HOST][rank]);
        wire_u16(c, &layout->first[LAYOUT_ZONE][rank]);
    }
    wire_check(c, layout_is_valid(layout, size));
}
