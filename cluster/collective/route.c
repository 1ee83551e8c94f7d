/* SPDX-License-Identifier: MIT */
#include <cluster/collective/route.h>

#include <assert.h>
#include <stdbool.h>

/* DESIGN: the tree halves the range of ranks again and again.  The turns that lead to the owner,
 * taken from any range, lead to that range's leader for the chunk.  A rank therefore meets at most
 * two others at each level, whatever the owner and also when N is not a power of two. */
struct range {
    uint32_t first, end, depth;
};

static bool is_right(struct range range, uint32_t rank)
{
    return rank >= (range.first + range.end + 1) / 2;
}

static struct range half(struct range range, bool right)
{
    const uint32_t middle = (range.first + range.end + 1) / 2;

    return (struct range){right ? middle : range.first, right ? range.end : middle,
                          range.depth + 1};
}

/* Bit d is the turn at depth d. */
static uint32_t turns_to(uint32_t size, uint32_t rank)
{
    uint32_t turns = 0;

    for (struct range at = {0, size, 0}; at.end - at.first > 1; at = half(at, is_right(at, rank)))
        turns |= (uint32_t)is_right(at, rank) << at.depth;
    return turns;
}

static uint32_t leader(struct range range, uint32_t turns)
{
    while (range.end - range.first > 1)
        range = half(range, turns >> range.depth & 1);
    return range.first;
}

static void add(struct route_ranks *list, uint32_t rank)
{
    assert(list->count < ROUTE_FULL_MAX);
    list->ranks[list->count++] = (uint16_t)rank;
}

/* Starts after this rank, so that the ranks do not all send to the same one first. */
static void add_others(struct route_ranks *list, const struct route_group *group)
{
    for (uint32_t i = 1; i < group->size; i++)
        add(list, (group->rank + i) % group->size);
}

static void find_in_tree(const struct route_group *group, uint32_t owner, struct route *out)
{
    const uint32_t turns = turns_to(group->size, owner), rank = group->rank;
    struct range at = {0, group->size, 0};

    for (; leader(at, turns) != rank; at = half(at, is_right(at, rank))) {
        out->up.count = 0;
        add(&out->up, leader(at, turns));
    }
    out->first = at.first;
    out->end = at.end;
    for (; at.end - at.first > 1; at = half(at, is_right(at, rank)))
        add(&out->down, leader(half(at, !is_right(at, rank)), turns));
}

/* With an owner other than the hub, the hub passes messages on and cannot add them. */
static void find_in_star(const struct route_group *group, uint32_t owner, struct route *out)
{
    if (group->rank != 0) {
        add(group->rank == owner ? &out->down : &out->up, 0);
        return;
    }
    add(&out->up, owner);
    for (uint32_t rank = 1; rank < group->size; rank++)
        if (rank != owner)
            add(&out->down, rank);
}

void route_find(const struct route_group *group, uint32_t owner, struct route *out)
{
    const uint32_t next = (group->rank + 1) % group->size;

    out->first = group->rank;
    out->end = group->rank + 1;
    out->up.count = out->down.count = 0;
    if (group->schedule == ROUTE_TREE) {
        find_in_tree(group, owner, out);
    } else if (group->schedule == ROUTE_RING) {
        if (group->rank != owner)
            add(&out->up, next);
        if (next != owner)
            add(&out->down, next);
    } else if (group->schedule == ROUTE_STAR && owner != 0) {
        find_in_star(group, owner, out);
    } else if (group->rank == owner) {
        out->first = 0;
        out->end = group->size;
        add_others(group->schedule == ROUTE_DIRECT ? &out->up : &out->down, group);
    } else {
        add(&out->up, owner);
    }
}

static void add_tree_peers(const struct route_group *group, struct route_ranks *out)
{
    const uint32_t rank = group->rank, turns = turns_to(group->size, rank);
    uint32_t depth = 0;

    for (struct range at = {0, group->size, 0}; at.end - at.first > 1; depth++)
        at = half(at, is_right(at, rank));
    for (struct range at = {0, group->size, 0}; at.depth < depth;
         at = half(at, is_right(at, rank))) {
        const struct range other = half(at, !is_right(at, rank));

        add(out, leader(other, turns));
        /* The other half may be one level deeper. */
        if (leader(other, turns | 1u << depth) != leader(other, turns))
            add(out, leader(other, turns | 1u << depth));
    }
}

void route_peers(const struct route_group *group, struct route_ranks *out)
{
    out->count = 0;
    if (group->schedule == ROUTE_TREE) {
        add_tree_peers(group, out);
    } else if (group->schedule == ROUTE_RING && group->size > 2) {
        add(out, (group->rank + 1) % group->size);
        add(out, (group->rank + group->size - 1) % group->size);
    } else if (group->schedule == ROUTE_STAR && group->rank != 0) {
        add(out, 0);
    } else {
        add_others(out, group);
    }
}

const char *route_name(enum route_schedule schedule)
{
    static const char *const names[ROUTE_SCHEDULES] = {"mesh", "star", "tree", "ring", "direct"};

    return names[schedule];
}
