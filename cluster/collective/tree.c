/* SPDX-License-Identifier: MIT */
#include <cluster/collective/tree.h>

#include <assert.h>
#include <string.h>

/*
 * DESIGN: every node of the tree is itself the tree over its own leaves, so one rule (tree_split)
 * serves all levels and a member that holds a subtree needs no other.  A left child always holds a
 * power of two of leaves; a cut at position p is therefore a boundary of the tree at the level
 * given by the trailing zeros of p, and the roundest cut costs the fewest partials.
 */

/* Bytes of a block: with the sums that wait for their right halves it stays in the cache. */
enum { BLOCK = 4096, DEPTH_MAX = 13 };

static_assert(TREE_LEAVES_MAX <= 1 << (DEPTH_MAX - 1), "one sum waits at each level");

uint32_t tree_split(uint32_t count)
{
    uint32_t half = 1;

    assert(count >= 2);
    assert(count <= TREE_LEAVES_MAX);
    while (half * 2 < count)
        half *= 2;
    return half;
}

static struct span left_of(struct span node)
{
    return (struct span){node.first, tree_split(node.count)};
}

static struct span right_of(struct span node)
{
    uint32_t left = tree_split(node.count);

    return (struct span){node.first + left, node.count - left};
}

static bool same(struct span a, struct span b)
{
    return a.first == b.first && a.count == b.count;
}

bool tree_has(uint32_t leaves, struct span span)
{
    struct span node = {0, leaves};

    assert(leaves <= TREE_LEAVES_MAX);
    if (span.count == 0 || span.count > leaves || span.first > leaves - span.count)
        return false;
    while (!same(node, span)) {
        if (node.count <= span.count)
            return false;
        node = span.first < right_of(node).first ? left_of(node) : right_of(node);
    }
    return true;
}

static size_t parts_below(struct span node, struct span span, struct span *parts, size_t count)
{
    uint32_t end = span.first + span.count;

    if (node.first >= end || node.first + node.count <= span.first)
        return count;
    if (node.first >= span.first && node.first + node.count <= end) {
        assert(count < TREE_PARTS_MAX);
        parts[count] = node;
        return count + 1;
    }
    count = parts_below(left_of(node), span, parts, count);
    return parts_below(right_of(node), span, parts, count);
}

size_t tree_parts(uint32_t leaves, struct span span, struct span parts[TREE_PARTS_MAX])
{
    assert(leaves <= TREE_LEAVES_MAX);
    assert(span.count <= leaves);
    assert(span.first <= leaves - span.count);
    if (span.count == 0)
        return 0;
    return parts_below((struct span){0, leaves}, span, parts, 0);
}

bool tree_covered(uint32_t leaves, const struct partial *partials, size_t partials_count)
{
    uint32_t at = 0;

    for (size_t i = 0; i < partials_count; i++) {
        if (partials[i].span.first != at || !tree_has(leaves, partials[i].span))
            return false;
        at += partials[i].span.count;
    }
    return at == leaves;
}

/* One block of the vector on its way through the tree. */
struct sum {
    const struct partial *next; /* partials are used up from left to right */
    element_combine *combine;
    size_t offset; /* bytes */
    size_t count;
};

/* The sum of a node: a partial where it lies, or left + right in dst.  The left sum waits on the
 * stack, so dst is written only after every partial below the node has been read. */
static const void *sum_node(struct sum *sum, struct span node, void *dst, uint8_t *stack)
{
    const void *left;
    const void *right;

    if (same(sum->next->span, node))
        return (const uint8_t *)(sum->next++)->values + sum->offset;
    left = sum_node(sum, left_of(node), stack, stack);
    right = sum_node(sum, right_of(node), stack + BLOCK, stack + BLOCK);
    sum->combine(dst, left, right, sum->count);
    return dst;
}

void tree_reduce(uint32_t leaves, const struct partial *partials, size_t partials_count,
                 struct element_op op, size_t count, void *result)
{
    const size_t width = element_width(op.type), len = count * width;
    _Alignas(64) uint8_t stack[DEPTH_MAX * BLOCK];
    uint8_t *out = result;

    assert(leaves > 0);
    assert(tree_covered(leaves, partials, partials_count));
    for (size_t done = 0; done < len; done += BLOCK) {
        const size_t block = len - done < BLOCK ? len - done : BLOCK;
        struct sum sum = {partials, element_combiner(op), done, block / width};
        const void *values = sum_node(&sum, (struct span){0, leaves}, out + done, stack);

        if (values != out + done)
            memcpy(out + done, values, block);
    }
}

static double loss_node(const struct partial **next, struct span node)
{
    double left;

    if (same((*next)->span, node))
        return (*next)++->loss;
    left = loss_node(next, left_of(node));
    return left + loss_node(next, right_of(node));
}

double tree_sum_loss(uint32_t leaves, const struct partial *partials, size_t partials_count)
{
    const struct partial *next = partials;
    double loss;

    assert(tree_covered(leaves, partials, partials_count));
    assert(partials_count > 0);
    loss = loss_node(&next, (struct span){0, leaves});
    assert(next == partials + partials_count);
    return loss;
}
