/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/block_plan.h>

#include <blocks/tile_compute.h>
#include <coordinator/dispatch/ops/op.h>

#include <math.h>

enum {
    OVERLAP_SLICES = 2, /* that a node needs for one to arrive while it computes the other */
    OVERLAP_MAX = 3,    /* a third of the shorter of transfer and arithmetic is never hidden */
    WIDENED_LEN_MAX = 8 << 20, /* of operands that a thread may widen whole */
    TILES_MAX = 1 << 22
};

/* This determines the bits of `matmul`.  A machine with few cores gets the same tiles, so those
 * that take a core under a quarter of a second stay whole.  With shorter edges, it would lose over
 * a tenth of its speed to reading and packing. */
static struct spread exact_spread(const struct block *whole)
{
    return (struct spread){.cores = 256,
                           .tile_flops_min = 0x1p34,
                           .edge_min = 720,
                           .partials_len_max = (uint64_t)block_item(whole) << 29};
}

/* A service knows its cores, but has the partial sums in memory. */
static struct spread service_spread(uint64_t cores)
{
    return (struct spread){.cores = cores,
                           .tile_flops_min = 0x1p30,
                           .edge_min = CUT_EDGE / 2,
                           .partials_len_max = 256 << 20};
}

/* As in cut_as_wide, the stored types must not affect the tiles. */
static struct tiling spread(const struct block *whole, struct tiling tiling, struct spread limits)
{
    const struct dispatch_op *op = dispatch_op_of(whole);
    struct block wide = *whole;

    wide.stored[BLOCK_A] = wide.stored[BLOCK_B] = BLOCK_WIDE;
    return op->spread ? op->spread(&wide, tiling, limits) : tiling;
}

static struct tiling cut_whole(const struct block *whole)
{
    return cut_as_wide(whole, CUT_EDGE, dispatch_op_of(whole)->cut);
}

struct tiling plan_exact(const struct block *whole)
{
    return spread(whole, cut_whole(whole), exact_spread(whole));
}

bool plan_released(const struct block *whole, uint32_t idx, struct tiling *out)
{
    const struct dispatch_op *op = dispatch_op_of(whole);

    if (op->cut_released)
        return op->cut_released(whole, idx, out);
    *out = cut_whole(whole);
    return idx == 0;
}

struct tiling plan_streamed(const struct block *whole, uint32_t threads)
{
    return spread(whole, cut_whole(whole), service_spread(threads));
}

/* A thread notices between two slices that its request is cancelled. */
static struct tiling with_slices(const struct block *whole, struct tiling tiling)
{
    const struct block tile = tiling_at(whole, tiling, 0).block;
    const double slices = floor(block_cost(&tile) / slice_cost_max);

    if (shape_op_of(whole)->has_slices && tiling.batch == 1 && slices > 1)
        tiling.slice = CUT_EDGE * (uint64_t)ceil((double)whole->k / slices / CUT_EDGE);
    return tiling;
}

struct tiling plan_local(const struct block *whole, uint32_t threads)
{
    const double cost = block_cost(whole);
    const uint64_t parts = threads * (uint64_t)ceil(cost / tile_cost_max / threads);
    const bool widens_much = block_widened_len(whole) > WIDENED_LEN_MAX;
    const bool cuts_triangle = whole->symmetric && whole->batch < parts && cost > tile_cost_min;

    if (dispatch_op_of(whole)->has_limited_tiles || widens_much || cuts_triangle)
        return plan_streamed(whole, threads);
    return with_slices(whole, tiling_even(whole, parts));
}

static double estimate(const struct block *whole, const bool kept[2],
                       const struct capacity *capacity, struct tiling tiling)
{
    const struct tile tile = tiling_at(whole, tiling, 0);
    const double tiles = (double)tiling_count(whole, tiling);
    const double threads = (double)tiling_count(whole, tiling_even(whole, 1 << 10));
    const double parts = fmax(threads, tiles);
    const double node_threads = capacity->fastest / capacity->thread_speed;
    const double speedup =
        tile_speedup(&tile.block, node_threads * fmin(tiles, capacity->nodes) / parts);
    const double speed = fmin(fmin(capacity->speed, tiles * capacity->fastest),
                              parts * speedup * capacity->thread_speed);
    const double returned = dispatch_op_of(whole)->returned_len(whole, tiling);
    const double compute_ns = block_cost(whole) / speed;
    const double transfer_ns = (cut_sent_len(whole, kept) + returned) / capacity->link;
    const double slices_each = tiles * (double)tile_slices(&tile, tiling) / capacity->nodes;
    const double overlap = fmax(1, fmin(slices_each / OVERLAP_SLICES, OVERLAP_MAX));

    return capacity->latency_ns + capacity->backlog_ns + fmax(compute_ns, transfer_ns) +
           fmin(compute_ns, transfer_ns) / overlap;
}

struct block_plan plan_nodes(const struct block *whole, const bool kept[2],
                             const struct capacity *capacity)
{
    const struct dispatch_op *op = dispatch_op_of(whole);
    const struct tiling fitting = op->cut_for_nodes
                                      ? op->cut_for_nodes(whole, kept, capacity)
                                      : cut_to_fit(whole, CUT_EDGE, capacity->memory, op->cut);
    /* The threads of a node share a slice, so it counts as one core. */
    const struct tiling tiling = spread(whole, fitting, service_spread(capacity->nodes));
    const bool fits =
        plan_memory(whole, tiling) <= capacity->memory && tiling_count(whole, tiling) <= TILES_MAX;

    return (struct block_plan){tiling,
                               fits ? estimate(whole, kept, capacity, tiling) : (double)INFINITY};
}
