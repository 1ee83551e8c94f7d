/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_TREE_H
#define CLUSTER_TREE_H

/*
 * The fixed binary tree over the leaves of a step, and sums in its order.
 *
 * A span of n leaves splits at the largest power of two below n.  Every synchronous sum adds
 * sum(left) + sum(right) at every tree node, whoever computes which: that is what makes the weights
 * the same for any number of members.
 */

#include <cluster/collective/element.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct span {
    uint32_t first;
    uint32_t count;
};

enum { TREE_LEAVES_MAX = 4096, TREE_PARTS_MAX = 64 };

/* Where a span of count >= 2 leaves splits: leaves in its left child. */
uint32_t tree_split(uint32_t count);

/* Is this span a node of the tree over `leaves` leaves? */
bool tree_has(uint32_t leaves, struct span span);

/* The fewest whole subtrees that make up a span, in order.  Returns their number, at most
 * 2 log2(leaves). */
size_t tree_parts(uint32_t leaves, struct span span, struct span parts[TREE_PARTS_MAX]);

/* One subtree's sum that a reduction starts from. */
struct partial {
    struct span span;
    const void *values;
    double loss;
};

/*
 * Combines partials of `count` elements in tree order.  They are sorted by span and cover the tree
 * over `leaves` exactly; `result` may be the values of one of them.
 *
 * Every node of the tree is the tree over its own leaves: who sums a subtree of n leaves asks for
 * the tree over n, with spans counted from the subtree's first leaf.
 */
void tree_reduce(uint32_t leaves, const struct partial *partials, size_t partials_count,
                 struct element_op op, size_t count, void *result);

/* The same for the losses. */
double tree_sum_loss(uint32_t leaves, const struct partial *partials, size_t partials_count);

/* Do the sorted partials cover the tree over `leaves` exactly, without overlap? */
bool tree_covered(uint32_t leaves, const struct partial *partials, size_t partials_count);

static inline bool span_contains(struct span outer, struct span inner)
{
    return inner.first >= outer.first &&
           (uint64_t)inner.first + inner.count <= (uint64_t)outer.first + outer.count;
}

#endif
