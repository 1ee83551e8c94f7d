/* SPDX-License-Identifier: MIT */
#include <coordinator/job/plan_layout.h>

void plan_layout_of(const struct planner_node *nodes, uint32_t count, struct layout *out)
{
    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        uint16_t first[LAYOUT_RANKS_MAX]; /* by the number of the host or zone */

        for (uint32_t rank = count; rank-- > 0;) {
            assert(nodes[rank].place[level] < LAYOUT_RANKS_MAX);
            first[nodes[rank].place[level]] = (uint16_t)rank;
        }
        for (uint32_t rank = 0; rank < count; rank++)
            out->first[level][rank] = first[nodes[rank].place[level]];
    }
}

bool plan_layout_is_flat(const struct planner_node *nodes, uint32_t count)
{
    struct layout layout;

    plan_layout_of(nodes, count, &layout);
    return layout_is_flat(&layout, count);
}

/* The summed speeds of the hosts and zones, by their numbers. */
struct speeds {
    double of[LAYOUT_LEVELS][LAYOUT_RANKS_MAX];
};

static bool comes_before(const struct speeds *speeds, const struct planner_node *a,
                         const struct planner_node *b)
{
    for (int level = LAYOUT_LEVELS; level-- > 0;) {
        const uint16_t own = a->place[level], other = b->place[level];
        const double lead = speeds->of[level][own] - speeds->of[level][other];

        if (own != other)
            return lead > 0 || (lead >= 0 && own < other);
    }
    return false;
}

void plan_layout_sort(struct planner_node *nodes, uint32_t count)
{
    struct speeds speeds = {{{0}}};
    struct planner_node sorted[ROUTE_RANKS_MAX];
    uint16_t order[ROUTE_RANKS_MAX];

    for (uint32_t i = 0; i < count; i++)
        for (int level = 0; level < LAYOUT_LEVELS; level++)
            speeds.of[level][nodes[i].place[level]] += plan_layout_speed(&nodes[i], 1);
    /* An insertion sort, because it is stable. */
    for (uint32_t i = 0; i < count; i++) {
        uint32_t at = i;

        for (; at > 0 && comes_before(&speeds, &nodes[i], &nodes[order[at - 1]]); at--)
            order[at] = order[at - 1];
        order[at] = (uint16_t)i;
    }
    for (uint32_t i = 0; i < count; i++)
        sorted[i] = nodes[order[i]];
    memcpy(nodes, sorted, count * sizeof *nodes);
}

uint32_t plan_layout_run(const struct planner_node *nodes, uint32_t count, enum layout_level level)
{
    uint32_t end = 0;

    while (end < count && nodes[end].place[level] == nodes[0].place[level])
        end++;
    return end;
}

double plan_layout_speed(const struct planner_node *nodes, uint32_t count)
{
    double speed = 0;

    for (uint32_t i = 0; i < count; i++)
        speed += nodes[i].threads / nodes[i].leaf_ns;
    return speed;
}
