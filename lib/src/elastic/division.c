/* SPDX-License-Identifier: MIT */
#include "division.h"

#include <stdlib.h>

/* An improvement takes quadratic time, and many items are divided evenly without any. */
enum { IMPROVED_ITEMS_MAX = 256, IMPROVEMENTS_MAX = 32 };

/* Two equal members then get 5/8 and 3/8 of a step. */
enum { TILT_LARGE = 5, TILT_SMALL = 3 };

struct division_item {
    uint64_t cost;
    uint32_t first, len; /* among the step's samples */
    uint32_t rank;       /* that computes it */
};

/* The member that finishes last gives an item to `rank`, and may take one in return. */
struct trade {
    struct division_item *given, *taken;
    uint32_t rank;
    uint64_t finish; /* of the later of the two members, afterwards */
};

bool division_open(struct division *division, const float *costs, size_t count, uint32_t batch)
{
    assert(batch <= ELASTIC_COSTS_BATCH_MAX);
    *division = (struct division){.size = 1, .speeds = {{.unit_time = 1}}};
    division->items = calloc(batch, sizeof *division->items);
    if (division->items && costs_open(&division->costs, costs, count))
        return true;
    division_close(division);
    return false;
}

void division_close(struct division *division)
{
    costs_close(&division->costs);
    free(division->items);
    division->items = NULL;
}

void division_follow_view(struct division *division, const struct elastic_view *view)
{
    assert(view->rank < view->size);
    division->rank = view->rank;
    division->size = view->size;
    division->tilt = TILT_NONE;
    for (uint32_t rank = 0; rank < view->size; rank++)
        division->speeds[rank] = view->members[rank].speed;
}

void division_tilt(struct division *division, uint64_t position)
{
    division->tilt = position % 2 == 0 ? TILT_EVEN : TILT_ODD;
}

static int by_position(const void *left, const void *right)
{
    const struct division_item *a = left, *b = right;

    return (a->first > b->first) - (a->first < b->first);
}

static int by_falling_cost(const void *left, const void *right)
{
    const struct division_item *a = left, *b = right;

    if (a->cost != b->cost)
        return a->cost > b->cost ? -1 : 1;
    return by_position(left, right);
}

/* Lists the most expensive first, and returns their number.  An odd sample joins the last pair. */
static uint32_t list_items(const struct division *division, struct division_step step)
{
    const uint32_t usual_len = step.avoids_single_samples && step.len > 1 ? 2 : 1;
    const uint32_t count = step.len / usual_len;

    for (uint32_t i = 0; i < count; i++) {
        const uint32_t first = i * usual_len;
        const uint32_t len = i + 1 < count ? usual_len : step.len - first;
        const uint64_t cost = costs_sum(&division->costs, step.samples + first, len);

        division->items[i] = (struct division_item){.cost = cost, .first = first, .len = len};
    }
    qsort(division->items, count, sizeof *division->items, by_falling_cost);
    return count;
}

/* The limits in cluster/proto/elastic.h keep it below 2^61. */
static uint64_t finish_time(const struct division *division, uint32_t rank, uint64_t load)
{
    const struct elastic_speed speed = division->speeds[rank];
    const bool gets_less = division->tilt == (rank % 2 == 0 ? TILT_EVEN : TILT_ODD);
    const uint64_t counted = gets_less ? load * TILT_LARGE / TILT_SMALL : load;

    return load > 0 ? (counted + speed.fixed_cost) * speed.unit_time : 0;
}

static void assign(const struct division *division, struct division_item *item, uint64_t *loads)
{
    uint64_t earliest = UINT64_MAX;

    for (uint32_t rank = 0; rank < division->size; rank++) {
        const uint64_t finish = finish_time(division, rank, loads[rank] + item->cost);

        if (finish < earliest) {
            earliest = finish;
            item->rank = rank;
        }
    }
    loads[item->rank] += item->cost;
}

static uint64_t moved_cost(const struct trade *trade)
{
    return trade->given->cost - (trade->taken ? trade->taken->cost : 0);
}

static void consider(const struct division *division, const uint64_t *loads, struct trade trade,
                     struct trade *best)
{
    const uint32_t giver = trade.given->rank;

    if (trade.rank == giver)
        return;
    const uint64_t moved = moved_cost(&trade);
    const uint64_t giver_finish = finish_time(division, giver, loads[giver] - moved);
    const uint64_t taker_finish = finish_time(division, trade.rank, loads[trade.rank] + moved);

    trade.finish = giver_finish > taker_finish ? giver_finish : taker_finish;
    if (trade.finish < best->finish)
        *best = trade;
}

/* Makes the best trade.  Returns false if none helps. */
static bool improve(const struct division *division, uint32_t count, uint64_t *loads)
{
    struct division_item *const end = division->items + count;
    uint32_t last = 0;

    for (uint32_t rank = 1; rank < division->size; rank++)
        if (finish_time(division, rank, loads[rank]) > finish_time(division, last, loads[last]))
            last = rank;
    struct trade best = {.finish = finish_time(division, last, loads[last])};

    for (struct division_item *given = division->items; given < end; given++) {
        if (given->rank != last)
            continue;
        for (uint32_t rank = 0; rank < division->size; rank++)
            consider(division, loads, (struct trade){.given = given, .rank = rank}, &best);
        for (struct division_item *cheaper = given + 1; cheaper < end; cheaper++) {
            const struct trade swap = {.given = given, .taken = cheaper, .rank = cheaper->rank};

            consider(division, loads, swap, &best);
        }
    }
    if (!best.given)
        return false;
    loads[last] -= moved_cost(&best);
    loads[best.rank] += moved_cost(&best);
    best.given->rank = best.rank;
    if (best.taken)
        best.taken->rank = last;
    return true;
}

/* Returns the number of the items' samples. */
static uint32_t move_to_front(struct division_item *items, uint32_t count, uint64_t *samples)
{
    uint32_t len = 0;

    qsort(items, count, sizeof *items, by_position);
    for (uint32_t i = 0; i < count; i++) {
        memmove(samples + len, samples + items[i].first, items[i].len * sizeof *samples);
        len += items[i].len;
    }
    return len;
}

struct division_share division_choose_own(const struct division *division,
                                          struct division_step step)
{
    const uint32_t count = list_items(division, step);
    struct division_item *items = division->items;
    uint64_t loads[ELASTIC_MEMBERS_MAX] = {0};
    uint32_t own_count = 0, leaf = 0;

    for (uint32_t i = 0; i < count; i++)
        assign(division, &items[i], loads);
    for (uint32_t i = 0; count <= IMPROVED_ITEMS_MAX && i < IMPROVEMENTS_MAX; i++)
        if (!improve(division, count, loads))
            break;
    for (uint32_t i = 0; i < count; i++)
        if (items[i].rank == division->rank)
            items[own_count++] = items[i];
    for (uint32_t rank = 0; rank < division->rank; rank++)
        leaf += loads[rank] > 0;
    return (struct division_share){move_to_front(items, own_count, step.samples), leaf};
}

uint32_t division_choose_cheapest(const struct division *division, struct division_step step,
                                  uint32_t count)
{
    const uint32_t all = list_items(division, step);
    const uint32_t chosen = count < all ? count : all;

    return move_to_front(division->items + all - chosen, chosen, step.samples);
}
