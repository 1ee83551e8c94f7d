/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/ranking.h>

#include <assert.h>
#include <stdlib.h>

struct ranking *ranking_open(uint32_t nodes)
{
    uint32_t leaves = 1;

    while (leaves < nodes)
        leaves *= 2;
    struct ranking *ranking = calloc(1, sizeof *ranking + sizeof *ranking->tree * 2 * leaves);
    if (ranking)
        ranking->leaves = leaves;
    return ranking;
}

static struct standing combine(const struct standing *left, const struct standing *right)
{
    if (left->fitness != right->fitness)
        return left->fitness > right->fitness ? *left : *right;
    struct standing both = right->best_ns < left->best_ns ? *right : *left;

    both.earliest_ns =
        right->earliest_ns < left->earliest_ns ? right->earliest_ns : left->earliest_ns;
    both.speed = left->speed + right->speed;
    return both;
}

void ranking_set(struct ranking *ranking, uint32_t idx, struct standing standing)
{
    struct standing *tree = ranking->tree;

    assert(idx < ranking->leaves);
    standing.best = idx;
    tree[ranking->leaves + idx] = standing;
    for (size_t at = (ranking->leaves + idx) / 2; at > 0; at /= 2)
        tree[at] = combine(&tree[2 * at], &tree[2 * at + 1]);
}

struct standing ranking_total(const struct ranking *ranking)
{
    return ranking->tree[1];
}
