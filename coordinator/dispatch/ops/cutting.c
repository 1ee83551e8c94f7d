/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/ops/cutting.h>

#include <cluster/util/numbers.h>
#include <nn/internal/ordered.h>

#include <math.h>

enum { KEPT_USES = 64 }; /* over which the transfer of a kept operand is spread */

/* These affect no bits.  With the largest panels, a square tile has two blocks for each
 * multiprocessor of a large card.  Its launch has 2^34 multiplications, so a thread soon notices
 * that it is cancelled. */
enum {
    DEVICE_PANEL_LEN_MIN = 1 << 20,
    DEVICE_PANEL_LEN_MAX = 32 << 20,
    /* Four tiles of up to four panels each share three quarters of the budget. */
    DEVICE_BUDGET_PANELS = 22,
    DEVICE_STACK_LEN = 2 << 20, /* of a panel, for each tile of the CPU that a stack's tile joins */
    DEVICE_THIN_MAX = 128,      /* rows or columns of a result that has only one large panel */
    DEVICE_THIN_TERMS = 4096
};

const double tile_cost_max = 0x1p37; /* a second or two, for others' turn to come */
const double slice_cost_max = 0x1p33;
const double tile_cost_min = 0x1p25;

uint64_t plan_memory(const struct block *whole, struct tiling tiling)
{
    const struct tile tile = tiling_at(whole, tiling, 0);
    const struct block part = tile_slice(&tile, tiling, 0).block;

    return block_len(&part, BLOCK_A) + block_len(&part, BLOCK_B) + block_len(&part, BLOCK_C);
}

uint64_t cut_even_part(uint64_t all, uint64_t limit)
{
    const uint64_t part = ceil_div(all, ceil_div(all, max(limit, 1)));

    return min(min(all, max(limit, 1)), ceil_div(part, CUT_ALIGNMENT) * CUT_ALIGNMENT);
}

struct tiling cut_as_wide(const struct block *whole, uint64_t edge, cut_fn *cut)
{
    struct block wide = *whole;

    wide.stored[BLOCK_A] = wide.stored[BLOCK_B] = BLOCK_WIDE;
    return cut(&wide, edge);
}

struct tiling cut_to_fit(const struct block *whole, uint64_t edge, uint64_t memory, cut_fn *cut)
{
    while (edge > 1 && plan_memory(whole, cut_as_wide(whole, edge, cut)) > memory / 2)
        edge /= 2;
    return cut_as_wide(whole, edge, cut);
}

uint64_t cut_device_panel_len(uint64_t budget)
{
    uint64_t len = DEVICE_PANEL_LEN_MAX;

    while (len > DEVICE_PANEL_LEN_MIN && len * DEVICE_BUDGET_PANELS > budget)
        len /= 2;
    return len;
}

static uint64_t device_panel_elements(const struct block *whole, uint64_t budget)
{
    const uint64_t panels = min(whole->m, whole->n) <= DEVICE_THIN_MAX ? 2 : 1;

    return panels * cut_device_panel_len(budget) / block_item(whole);
}

struct tiling cut_for_device(const struct block *whole, struct tiling ordered, uint64_t budget)
{
    const uint64_t panel_len = cut_device_panel_len(budget);
    const uint64_t square_edge = (uint64_t)sqrt((double)panel_len / sizeof(double));
    const uint64_t vectors = min(whole->m, whole->n);
    const uint64_t thin_edge =
        device_panel_elements(whole, budget) / max(min(whole->k, DEVICE_THIN_TERMS), vectors);
    const uint64_t edge = vectors <= DEVICE_THIN_MAX ? thin_edge : square_edge;
    struct tiling tiling = ordered;

    if (ordered.batch > 1)
        tiling.batch = min(whole->batch, ceil_div(panel_len, DEVICE_STACK_LEN) * ordered.batch);
    tiling.m = max(ordered.m, cut_even_part(whole->m, edge));
    tiling.n = max(ordered.n, cut_even_part(whole->n, edge));
    return tiling;
}

uint64_t cut_device_terms(const struct block *whole, struct tiling tiling, uint64_t budget)
{
    const uint64_t terms =
        device_panel_elements(whole, budget) / tiling.batch / max(tiling.m, tiling.n);

    return max(terms / NN_CHAIN_TERMS, 1) * NN_CHAIN_TERMS;
}

double cut_sent_len(const struct block *whole, const bool kept[2], const struct capacity *capacity)
{
    double lens[2];

    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        const double packed_len =
            (double)block_len(whole, side) * (1 - capacity->packed_away[side]);

        lens[side] = packed_len / (kept[side] ? KEPT_USES : 1);
    }
    return whole->symmetric ? lens[BLOCK_A] : lens[BLOCK_A] + lens[BLOCK_B];
}
