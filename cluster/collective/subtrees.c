/* SPDX-License-Identifier: MIT */
#include <cluster/collective/subtrees.h>

#include <cluster/collective/tree.h>

static uint32_t distance(uint32_t a, uint32_t b)
{
    return a > b ? a - b : b - a;
}

/* Returns the first rank of the right subtree over two or more ranks.  It is at the border of a
 * zone or else of a host, as near as possible to where the tree over the ranks would split. */
static uint32_t split_ranks(const struct layout *layout, struct span ranks)
{
    const uint32_t wanted = ranks.first + tree_split(ranks.count);

    for (int level = LAYOUT_LEVELS; level-- > 0;) {
        const uint16_t *places = layout->first[level];
        uint32_t best = 0;

        for (uint32_t rank = ranks.first + 1; rank < ranks.first + ranks.count; rank++) {
            const bool is_nearer = best == 0 || distance(rank, wanted) < distance(best, wanted);

            if (places[rank] != places[rank - 1] && is_nearer)
                best = rank;
        }
        if (best != 0)
            return best;
    }
    return wanted;
}

static bool cut_ranks(const struct layout *layout, struct span ranks, struct span leaves,
                      uint32_t *cuts)
{
    cuts[ranks.first] = leaves.first;
    if (ranks.count == 1 || leaves.count == 1)
        return ranks.count == 1;
    const uint32_t left = split_ranks(layout, ranks) - ranks.first, half = leaves.count / 2;

    return cut_ranks(layout, (struct span){ranks.first, left}, (struct span){leaves.first, half},
                     cuts) &&
           cut_ranks(layout, (struct span){ranks.first + left, ranks.count - left},
                     (struct span){leaves.first + half, half}, cuts);
}

bool subtrees_cut(const struct layout *layout, uint32_t size, uint32_t *cuts)
{
    static_assert((TREE_LEAVES_MAX & (TREE_LEAVES_MAX - 1)) == 0, "every half is a subtree");
    cuts[size] = TREE_LEAVES_MAX;
    return !layout_is_flat(layout, size) &&
           cut_ranks(layout, (struct span){0, size}, (struct span){0, TREE_LEAVES_MAX}, cuts);
}
