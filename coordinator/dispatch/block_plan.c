/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/block_plan.h>

#include <math.h>

/* These determine the bits of `matmul`, and so must not change. */
enum {
    BLOCKS_WANTED = 12, /* the same number each for two, three, four or six nodes */
    ROWS_MIN = 64,      /* BLAS repacks B for every block */
    ROWS_MAX = 256,
    ROWS_STEP = 16,
    TALL_ROWS_MAX = 16384, /* with short rows, blocks grow until one is worth a message */
    WORTH_PRODUCTS = 1 << 22,
    BLOCK_FLOATS_MAX = 1 << 24,
    COMBINE_FLOATS_MIN = 1 << 14,
    COMBINE_FLOATS_MAX = 1 << 20,
};

enum {
    WAVES = 2,      /* tiles per node, so that transfers overlap arithmetic */
    WAVES_MAX = 8,  /* for unequal nodes or a slow network */
    KEPT_USES = 64, /* over which the transfer of a kept operand is spread */
    TILES_MAX = 1 << 22
};

static const double tile_cost_max = 0x1p37; /* a second or two, for others' turn to come */
static const double tile_cost_min = 0x1p25;
static const double unequal = 1.5, network_share = 0.25;

static uint64_t clamp(uint64_t value, uint64_t min, uint64_t max)
{
    return value < min ? min : value > max ? max : value;
}

static uint64_t ceil_div(uint64_t a, uint64_t b)
{
    return (a + b - 1) / b;
}

uint64_t plan_memory(const struct block *whole, struct tiling tiling)
{
    const struct block part = tiling_at(whole, tiling, 0).block;

    return block_len(&part, BLOCK_A) + block_len(&part, BLOCK_B) + block_len(&part, BLOCK_C);
}

struct tiling plan_exact(const struct block *whole)
{
    const uint64_t longest = whole->k > whole->n ? whole->k : whole->n;
    const uint64_t floats =
        clamp(ceil_div(whole->n, BLOCKS_WANTED), COMBINE_FLOATS_MIN, COMBINE_FLOATS_MAX);
    uint64_t rows = ceil_div(ceil_div(whole->m, BLOCKS_WANTED), ROWS_STEP) * ROWS_STEP;

    if (whole->op == BLOCK_COMBINE)
        return (struct tiling){1, 1, clamp(floats, 1, whole->n)};
    rows = clamp(rows, ROWS_MIN, ROWS_MAX);
    while (rows < TALL_ROWS_MAX && rows * whole->k < WORTH_PRODUCTS / whole->n)
        rows *= 2;
    rows = clamp(rows, 1, clamp(BLOCK_FLOATS_MAX / longest, 1, TALL_ROWS_MAX));
    return (struct tiling){1, clamp(rows, 1, whole->m), whole->n};
}

struct tiling plan_local(const struct block *whole, uint32_t threads)
{
    return tiling_even(whole,
                       threads * (uint64_t)ceil(block_cost(whole) / tile_cost_max / threads));
}

/* Bytes moved when the nodes form a grid: each column of it needs all of A, and each row all of B.
 */
static double volume(const struct block *whole, const bool kept[2], uint64_t rows, uint64_t columns)
{
    return (double)block_len(whole, BLOCK_A) * (double)columns / (kept[BLOCK_A] ? KEPT_USES : 1) +
           (double)block_len(whole, BLOCK_B) * (double)rows / (kept[BLOCK_B] ? KEPT_USES : 1) +
           (double)block_len(whole, BLOCK_C);
}

/* Halves the tile until two fit a node.  false: not even one of a single element does. */
static bool shrink(const struct block *whole, struct tiling *tiling, uint64_t memory)
{
    while (plan_memory(whole, *tiling) > memory / 2) {
        uint64_t *size = tiling->batch > 1                                    ? &tiling->batch
                         : tiling->m >= tiling->n || whole->op == BLOCK_INFER ? &tiling->m
                                                                              : &tiling->n;

        if (*size == 1)
            break;
        *size = ceil_div(*size, 2);
    }
    return plan_memory(whole, *tiling) <= memory && tiling_count(whole, *tiling) <= TILES_MAX;
}

static uint64_t waves_for(const struct capacity *capacity, double cost, double bytes)
{
    const double each = cost / capacity->nodes;
    double waves = WAVES;

    if (bytes / capacity->link > network_share * cost / capacity->speed)
        waves *= 2;
    if (capacity->fastest > unequal * capacity->slowest)
        waves = WAVES_MAX;
    return (uint64_t)ceil(fmax(fmin(waves, each / tile_cost_min), each / tile_cost_max));
}

static double estimate(const struct block *whole, const struct capacity *capacity, double tiles,
                       double bytes)
{
    const double threads = (double)tiling_count(whole, tiling_even(whole, 1 << 10));
    const double speed = fmin(fmin(capacity->speed, tiles * capacity->fastest),
                              fmax(threads, tiles) * capacity->thread_speed);
    const double compute_ns = block_cost(whole) / speed, transfer_ns = bytes / capacity->link;

    return capacity->latency_ns + capacity->backlog_ns + compute_ns + transfer_ns;
}

struct block_plan plan_nodes(const struct block *whole, const bool kept[2],
                             const struct capacity *capacity)
{
    const double cost = block_cost(whole);
    const uint64_t nodes = (uint64_t)fmin(capacity->nodes, ceil(cost / tile_cost_min));
    const uint64_t each = ceil_div(nodes, whole->batch); /* nodes per matrix */
    uint64_t rows = whole->op == BLOCK_COMBINE ? 1 : each, columns = each / rows;
    struct block_plan plan = {.ns = (double)INFINITY};

    for (uint64_t i = 2; i <= each && i <= whole->n && whole->op == BLOCK_MULTIPLY; i++) {
        if (each % i == 0 && (rows > whole->m || volume(whole, kept, each / i, i) <
                                                     volume(whole, kept, rows, columns))) {
            rows = each / i;
            columns = i;
        }
    }
    const bool is_batch = whole->batch > 1;
    double bytes = volume(whole, kept, is_batch && whole->broadcast[BLOCK_B] ? nodes : rows,
                          is_batch && whole->broadcast[BLOCK_A] ? nodes : columns);
    const uint64_t waves = waves_for(capacity, cost, bytes);

    /* A node's share is cut further, which moves no more bytes. */
    if (whole->batch >= nodes * waves)
        plan.tiling = (struct tiling){ceil_div(whole->batch, nodes * waves), whole->m, whole->n};
    else if (whole->op == BLOCK_COMBINE || (rows == 1 && columns > 1))
        plan.tiling = tiling_grid(whole, 1, columns * waves);
    else
        plan.tiling = tiling_grid(whole, rows * waves, columns);
    const uint64_t wanted = tiling_count(whole, plan.tiling);
    if (!shrink(whole, &plan.tiling, capacity->memory))
        return plan;
    const uint64_t tiles = tiling_count(whole, plan.tiling);
    if (tiles > wanted) /* little stays cached, and A moves once per column of tiles */
        bytes = volume(whole, (bool[2]){false}, 1, ceil_div(whole->n, plan.tiling.n));
    plan.ns = estimate(whole, capacity, (double)tiles, bytes);
    return plan;
}
