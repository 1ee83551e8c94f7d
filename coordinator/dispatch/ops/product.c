/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/ops/op.h>

#include <cluster/util/numbers.h>
#include <coordinator/dispatch/bands/band_tiles.h>
#include <coordinator/dispatch/ops/dense.h>
#include <coordinator/dispatch/partial_sums.h>
#include <coordinator/dispatch/product_check.h>

#include <math.h>

/* These determine the bits of `matmul`. */
enum {
    THIN_MAX = 128, /* rows or columns of C up to which a product is bound by its large operand */
    NARROW = 16,    /* dimensions up to this give the same panels, for one vector or for several */
    TILES_WANTED = 32,
    SEGMENTED_TILES_MAX = 64,     /* a C with this many needs no segments */
    SEGMENTED_TILES_WANTED = 256, /* of all segments */
    OPERANDS_PER_PARTIAL = 8,     /* in bytes, at least */
    PARTIALS_LEN_MAX = 256 << 20
};

enum {
    KEPT_EDGE_MAX = 2048,
    KEPT_PANELS_MIN = 16 /* in the matrix, and in the memory of the smallest node */
};

/* Cuts one dimension.  If both others are short, its parts grow until a panel has its usual area.
 */
static uint64_t long_part(uint64_t all, uint64_t longest_other, uint64_t edge)
{
    uint64_t limit = edge;

    while (2 * limit * max(longest_other, NARROW) <= edge * edge)
        limit *= 2;
    return cut_even_part(all, limit);
}

static bool is_thin(const struct block *whole)
{
    return min(whole->m, whole->n) <= THIN_MAX;
}

static void set_segments(const struct block *whole, struct tiling *tiling, uint64_t wanted,
                         uint64_t partials_len_max)
{
    const uint64_t segments = max(1, min(wanted, partials_len_max / block_len(whole, BLOCK_C)));

    tiling->segment = ceil_div(ceil_div(whole->k, tiling->slice), segments) * tiling->slice;
}

/* Each segment returns a whole C, so there are only as many as the operands' size justifies. */
static uint64_t affordable_segments(const struct block *whole)
{
    const uint64_t operands_len = block_len(whole, BLOCK_A) + block_len(whole, BLOCK_B);

    return 1 + operands_len / OPERANDS_PER_PARTIAL / block_len(whole, BLOCK_C);
}

static void divide_inner(const struct block *whole, struct tiling *tiling)
{
    const uint64_t tiles = tiling_count(whole, *tiling);
    const uint64_t wanted = min(affordable_segments(whole), SEGMENTED_TILES_WANTED / tiles);

    if (tiles < SEGMENTED_TILES_MAX)
        set_segments(whole, tiling, wanted, PARTIALS_LEN_MAX);
}

/* Smaller tiles are slower, so each halving of their edges must be needed twice as much.  The tiles
 * of X'X stay square, so that both operands have the same panels. */
static void divide_outer(const struct block *whole, struct tiling *tiling, uint64_t edge)
{
    const bool stays_square =
        whole->m == whole->n && whole->transposed[BLOCK_A] != whole->transposed[BLOCK_B];

    for (uint64_t divisor = 1; divisor <= 4; divisor *= 2) {
        const uint64_t wanted = TILES_WANTED / divisor, limit = edge / divisor;

        if (tiling_count(whole, *tiling) >= wanted)
            return;
        tiling->m = min(tiling->m, cut_even_part(whole->m, limit));
        if (stays_square || tiling_count(whole, *tiling) < wanted)
            tiling->n = min(tiling->n, cut_even_part(whole->n, limit));
    }
}

/* A triangle is half the work, and needs half as many tiles.  Its edges shrink no more than that
 * takes, and to the same limits. */
static void divide_triangle(const struct block *whole, struct tiling *tiling, uint64_t edge)
{
    for (uint64_t side = ceil_div(whole->m, tiling->m) + 1; 4 * tiling->m > edge; side++) {
        const uint64_t wanted = 2 * tiling->m > edge ? TILES_WANTED / 2 : TILES_WANTED / 4;
        const uint64_t aligned = ceil_div(whole->m, side * CUT_ALIGNMENT) * CUT_ALIGNMENT;

        if (tiling_count(whole, *tiling) >= wanted)
            return;
        tiling->m = tiling->n = min(tiling->m, aligned);
    }
}

/* A thin product cuts its large operand in the same way in either orientation. */
static struct tiling cut_product(const struct block *whole, uint64_t edge)
{
    const uint64_t m = whole->m, n = whole->n, k = whole->k;
    struct tiling tiling = {.batch = 1,
                            .m = long_part(m, max(n, k), edge),
                            .n = long_part(n, max(m, k), edge),
                            .slice = long_part(k, max(m, n), edge)};

    if (whole->batch > 1 && tiling.m == m && tiling.n == n && tiling.slice == k) {
        const uint64_t fitting = edge * edge / max(m * n, max(m, n) * k);

        tiling.batch = max(1, min(fitting, whole->batch));
        return tiling;
    }
    if (!is_thin(whole)) {
        tiling.m = cut_even_part(m, 2 * edge);
        tiling.n = cut_even_part(n, 2 * edge);
    }
    divide_inner(whole, &tiling);
    if (!is_thin(whole) && whole->symmetric)
        divide_triangle(whole, &tiling, edge);
    else if (!is_thin(whole))
        divide_outer(whole, &tiling, edge);
    return tiling;
}

static uint64_t shorter_part(uint64_t all, uint64_t part, uint64_t longest, uint64_t shortest)
{
    const uint64_t even = cut_even_part(all, longest);

    return even < shortest ? part : min(part, even);
}

/* Segments come first, because they neither read nor send an operand more often.  They are cheap
 * enough to aim at two tiles for each core, which evens out the end.  Smaller tiles aim at one. */
static struct tiling spread(const struct block *whole, struct tiling tiling, struct spread limits)
{
    const double flops = block_flops(whole) * (whole->f64 ? 2 : 1);
    const uint64_t wanted = (uint64_t)fmin(flops / limits.tile_flops_min, 2 * (double)limits.cores);
    const uint64_t needed = min(wanted, limits.cores), tiles = tiling_count(whole, tiling);

    if (tiles >= needed || tiling.batch > 1)
        return tiling;
    const uint64_t tiles_each = tiles / tiling_segments(whole, tiling);
    const uint64_t segments = min(affordable_segments(whole), ceil_div(wanted, tiles_each));
    if (segments > tiling_segments(whole, tiling))
        set_segments(whole, &tiling, segments, limits.partials_len_max);
    if (is_thin(whole))
        return tiling;
    for (uint64_t edge = UINT64_C(2) * CUT_EDGE;
         edge >= limits.edge_min && tiling_count(whole, tiling) < needed; edge -= CUT_ALIGNMENT) {
        tiling.m = shorter_part(whole->m, tiling.m, edge, limits.edge_min);
        tiling.n = shorter_part(whole->n, tiling.n, edge, limits.edge_min);
    }
    return tiling;
}

/* A panel times a vector takes little longer than its messages, so a large matrix gets larger
 * panels.  Each doubling of their edges must leave four times as many as the one before. */
static uint64_t kept_edge(const struct block *whole, uint64_t memory)
{
    const uint64_t elements = min(max(whole->m, whole->n) * whole->k, memory / sizeof(double));
    uint64_t edge = CUT_EDGE;

    for (uint64_t panels = KEPT_PANELS_MIN;
         edge < KEPT_EDGE_MAX && elements >= panels * 4 * edge * edge; panels *= 4)
        edge *= 2;
    return edge;
}

static bool stays_on_nodes(const struct block *whole, const bool kept[2])
{
    return kept[band_side(whole)] && is_thin(whole);
}

static bool has_bands(const struct block *whole, const bool kept[2])
{
    return stays_on_nodes(whole, kept) && whole->batch == 1 && !whole->exact && !whole->is_ordered;
}

/* How many nodes return a sum for the same element of C, if their bands are new and equal. */
static uint64_t bands_per_line(const struct block *whole, uint32_t nodes)
{
    const uint64_t outer = max(whole->m, whole->n);
    const uint64_t sections = band_sections(outer, whole->k, nodes);

    return outer >= whole->k ? sections : ceil_div(nodes, sections);
}

/* The segments of a product with bands only serve the estimate of its time.  A stack has a tile for
 * each panel instead, so that no node needs a whole row or column of panels. */
static struct tiling cut_for_nodes(const struct block *whole, const bool kept[2],
                                   const struct capacity *capacity)
{
    const bool stays = stays_on_nodes(whole, kept);
    const uint64_t edge = stays ? kept_edge(whole, capacity->memory) : CUT_EDGE;
    struct tiling tiling = cut_to_fit(whole, edge, capacity->memory, cut_product);

    if (has_bands(whole, kept))
        set_segments(whole, &tiling, bands_per_line(whole, capacity->nodes), CUT_PARTIALS_LEN_MAX);
    else if (stays)
        set_segments(whole, &tiling, UINT64_MAX, CUT_PARTIALS_LEN_MAX);
    return tiling;
}

static bool suits_device(const struct block *block)
{
    return block->is_ordered;
}

static const char *store(struct tile_io *io, struct local_task *task)
{
    const char *error =
        task->checks ? check_product(io, task->idx, task->bytes, task->seed, &task->wrong) : NULL;

    return error ? error : dense_store(io, task);
}

const struct dispatch_op dispatch_op_product = {
    .cut = cut_product,
    .cut_for_nodes = cut_for_nodes,
    .has_bands = has_bands,
    .spread = spread,
    .returned_len = dense_returned_len,
    .due_len = dense_due_len,
    .region_tiles = dense_region_tiles,
    .suits_device = suits_device,
    .can_check = true,
    .merges_by_copy = true,
    .compute = dense_compute,
    .store = store,
    .finish = partial_sums_add,
};
