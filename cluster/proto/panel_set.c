/* SPDX-License-Identifier: MIT */
#include <cluster/proto/panel_set.h>

#include <stdlib.h>

static const size_t extent_max = (size_t)1 << 54;

bool panel_is_valid(const struct panel *panel)
{
    if (panel->rows == 0 || panel->row_len == 0 || panel->row_len > extent_max ||
        panel->offset > extent_max || panel->stride > extent_max / panel->rows)
        return false;
    return panel->rows == 1 || panel->stride >= panel->row_len;
}

size_t panel_end(const struct panel *panel)
{
    return panel->offset + (panel->rows - 1) * panel->stride + panel->row_len;
}

struct panel panel_canonical(const struct panel *panel)
{
    if (panel->rows > 1 && panel->stride != panel->row_len)
        return *panel;
    return (struct panel){.offset = panel->offset, .rows = 1, .row_len = panel_len(panel)};
}

void panel_set_close(struct panel_set *set)
{
    free(set->items);
    *set = (struct panel_set){.items = NULL};
}

bool panel_set_add(struct panel_set *set, const struct panel *panel, uint32_t holder)
{
    if (set->count == set->capacity) {
        const size_t capacity = 2 * set->capacity + 16;
        struct held_panel *items = realloc(set->items, capacity * sizeof *items);

        if (!items)
            return false;
        set->items = items;
        set->capacity = capacity;
    }
    set->items[set->count++] = (struct held_panel){panel_canonical(panel), holder};
    return true;
}

static int compare_sizes(size_t a, size_t b)
{
    return (a > b) - (a < b);
}

/* Ranges come first, and are equal if they start together. */
static int compare_panels(const struct panel *a, const struct panel *b)
{
    if (a->stride != b->stride)
        return compare_sizes(a->stride, b->stride);
    if (a->offset != b->offset || a->stride == 0)
        return compare_sizes(a->offset, b->offset);
    if (a->rows != b->rows)
        return compare_sizes(a->rows, b->rows);
    return compare_sizes(a->row_len, b->row_len);
}

/* Of ranges that start together, the longest is first. */
static int compare_items(const void *left, const void *right)
{
    const struct held_panel *a = left, *b = right;
    const int by_place = compare_panels(&a->panel, &b->panel);
    const int by_length = compare_sizes(b->panel.row_len, a->panel.row_len);

    if (by_place != 0)
        return by_place;
    return by_length != 0 ? by_length : compare_sizes(a->holder, b->holder);
}

static bool covers(const struct panel *whole, const struct panel *part)
{
    if (whole->stride != 0 || part->stride != 0)
        return compare_panels(whole, part) == 0;
    return whole->offset <= part->offset && panel_end(part) <= panel_end(whole);
}

void panel_set_sort(struct panel_set *set)
{
    if (set->count == 0)
        return;
    struct held_panel *last = set->items;

    qsort(set->items, set->count, sizeof *set->items, compare_items);
    for (const struct held_panel *next = last + 1; next < set->items + set->count; next++) {
        const bool continues = next->panel.stride == 0 && next->holder == last->holder &&
                               next->panel.offset <= panel_end(&last->panel);

        if (covers(&last->panel, &next->panel))
            continue;
        if (continues)
            last->panel.row_len = panel_end(&next->panel) - last->panel.offset;
        else
            *++last = *next;
    }
    set->count = (size_t)(last - set->items) + 1;
}

/* No range covers another, so the last one that starts in time also reaches furthest. */
const struct held_panel *panel_set_find(const struct panel_set *set, const struct panel *panel)
{
    const struct panel wanted = panel_canonical(panel);
    size_t low = 0, high = set->count;

    while (low < high) {
        const size_t middle = low + (high - low) / 2;

        if (compare_panels(&set->items[middle].panel, &wanted) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low > 0 && covers(&set->items[low - 1].panel, &wanted) ? &set->items[low - 1] : NULL;
}
