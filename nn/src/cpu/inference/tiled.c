/* SPDX-License-Identifier: MIT */
/*
 * A convolution by Winograd's algorithm, with the bits of ops/winograd.c.
 * The tiles of all samples are one list, which goes by in rounds that fit into the threads' caches.
 * A round first transforms its input.  Each panel of each chunk of it then multiplies all points,
 * and transforms them back.  Where the points of the kernels are not stored, a round is FEW_TILES
 * tiles, and a block of units takes the place of a panel.
 */
#include "../ops/winograd.h"
#include "pass.h"

enum { CHUNK_TILES = 28 };

struct round {
    const struct infer_pass *pass;
    struct tiling tiling;
    size_t first, count; /* tiles */
    size_t chunks, panels;
    size_t tile, point, block; /* strides of the transformed input */
};

static size_t round_tiles(const struct tiling *tiling, size_t threads)
{
    return size_min(winograd_columns(tiling), threads * CHUNK_TILES);
}

size_t infer_tiled_scratch(const struct infer_step *step, size_t count, size_t threads)
{
    const struct tiling tiling = winograd_tiling(step->node, step->tail.pool, count);
    const size_t tile = winograd_stride(step->node->in.channels);

    if (!infer_stores_points(step->node))
        return POINTS * FEW_TILES * tile;
    return POINTS * winograd_stride(round_tiles(&tiling, threads) * tile);
}

/* The place of a tile of the round: of its input patch, or else of its outputs. */
static struct blocked_tile tile_at(const struct round *r, size_t idx, bool is_input)
{
    const struct infer_pass *pass = r->pass;
    const struct node *node = pass->step->node;
    const size_t down = div_ceil(r->tiling.outputs[0], TILE_SIDE);
    const size_t across = div_ceil(r->tiling.outputs[1], TILE_SIDE), number = r->first + idx;
    const size_t sample = number / across / down,
                 place[2] = {number / across % down, number % across};
    const size_t size[2] = {node->in.height, node->in.width};
    struct blocked_tile tile = {
        .row = {pass->x[0]->row, pass->x[1] == NULL ? 0 : pass->x[1]->row, pass->y->row}};
    size_t output[2], corner[2];

    for (int k = 0; k < 2; k++) {
        tile.inside[k] = tile_outputs(r->tiling.outputs[k], place[k]);
        output[k] = place[k] * TILE_SIDE - tile.inside[k].first;
        corner[k] = output[k] - node->layer.pad[k];
        if (is_input) {
            tile.inside[k].first = (ptrdiff_t)corner[k] < 0 ? -corner[k] : 0;
            tile.inside[k].end = size_min(size[k] - corner[k], PATCH_SIDE);
        }
    }
    tile.origin = infer_spot(pass, (struct pixel){sample, output[0], output[1]},
                             (struct pixel){sample, corner[0], corner[1]});
    return tile;
}

/* An item is up to PANEL_BLOCKS_MAX blocks of one tile. */
static void transform_inputs(const void *arg, struct part part)
{
    const struct round *r = arg;
    const struct infer_pass *pass = r->pass;
    const size_t blocks = div_ceil(pass->step->node->in.channels, BLOCK);

    for (size_t i = part.first; i < part.end; i++) {
        const size_t block = i / r->count * PANEL_BLOCKS_MAX;
        struct blocked_tile tile = tile_at(r, i % r->count, true);

        tile.blocks = size_min(blocks - block, PANEL_BLOCKS_MAX);
        tile.x = pass->op.x[0] + block * pass->x[0]->plane;
        tile.x_block = pass->x[0]->plane;
        tile.points = pass->op.scratch + i % r->count * r->tile + block * r->block;
        tile.block = r->block;
        tile.point = r->point;
        blocked_best()->tile_input(&tile);
    }
}

/* Takes products (POINTS, tiles, blocks, BLOCK), whose points are `point` floats apart. */
static void transform_outputs(const struct round *r, struct range tiles, struct panel panel,
                              float *products, size_t point)
{
    const struct infer_pass *pass = r->pass;
    const struct finish finish = infer_finish(pass, panel.unit / BLOCK);

    for (size_t i = tiles.first; i < tiles.end; i++, products += panel.blocks * BLOCK) {
        struct blocked_tile tile = tile_at(r, i, false);

        tile.blocks = panel.blocks;
        tile.points = products;
        tile.point = point;
        tile.block = BLOCK;
        tile.bias = pass->step->node->layer.no_bias ? NULL : pass->weights.bias + panel.unit;
        tile.finish = &finish;
        blocked_best()->tile_output(&tile);
    }
}

static void compute_outputs(const struct round *r, struct range tiles, struct panel panel)
{
    const struct infer_pass *pass = r->pass;
    const struct node *node = pass->step->node;
    const size_t channels = node->in.channels, width = panel.blocks * BLOCK;
    const size_t count = tiles.end - tiles.first, point = winograd_stride(count * width);
    _Alignas(64) float points[POINTS * (CHUNK_TILES * PANEL_BLOCKS_MAX + 1) * BLOCK];
    struct spot spots[CHUNK_TILES];
    struct panel_product job = {.pixels = count,
                                .blocks = panel.blocks,
                                .terms = channels,
                                .spots = spots,
                                .at = pass->weights.at};

    assert(count <= CHUNK_TILES);
    for (size_t i = 0; i < count; i++)
        spots[i] = (struct spot){.x = (tiles.first + i) * r->tile};
    for (size_t p = 0; p < POINTS; p++) {
        job.x = pass->op.scratch + p * r->point;
        job.weights = pass->weights.packed + (panel.unit * POINTS + p * width) * channels;
        job.sums = points + p * point;
        blocked_best()->product(&job);
    }
    transform_outputs(r, tiles, panel, points, point);
}

/* An item is one panel of one chunk. */
static void run_items(const void *arg, struct part part)
{
    const struct round *r = arg;

    for (size_t i = part.first; i < part.end; i++) {
        const size_t chunk = i / r->panels;
        const struct range tiles = {r->count * chunk / r->chunks,
                                    r->count * (chunk + 1) / r->chunks};

        compute_outputs(r, tiles, infer_panel(r->pass->step->node, i % r->panels));
    }
}

/* An item is a block of units. */
static void run_few_tiles(const void *arg, struct part part)
{
    const struct round *r = arg;
    const struct infer_pass *pass = r->pass;
    const struct node *node = pass->step->node;
    _Alignas(64) float products[POINTS * FEW_TILES * BLOCK];

    for (size_t unit = part.first * BLOCK; unit < part.end * BLOCK; unit += BLOCK) {
        blocked_best()->few_tiles(
            &(struct few_tiles){.channels = node->in.channels,
                                .tiles = r->count,
                                .x = pass->op.scratch,
                                .kernels = pass->weights.packed + unit * node_fan_in(node),
                                .sums = products});
        transform_outputs(r, (struct range){0, r->count}, (struct panel){.unit = unit, .blocks = 1},
                          products, FEW_TILES * BLOCK);
    }
}

static size_t cost_of(const struct node *node, size_t tiles)
{
    return tiles * POINTS * node->in.channels * node->layer.units;
}

static void split_inputs(const struct round *r)
{
    const size_t channels = r->pass->step->node->in.channels;

    split(&r->pass->op, div_ceil(channels, PANEL_BLOCKS_MAX * BLOCK) * r->count,
          r->count * POINTS * channels * COST_OF_VALUE, transform_inputs, r);
}

/* The transformed input is (POINTS, tiles, channels). */
static void run_stored(struct round r)
{
    const struct node *node = r.pass->step->node;
    const size_t tiles = winograd_columns(&r.tiling);
    const size_t threads = infer_threads(r.pass, cost_of(node, tiles));

    r.panels = infer_panels(node);
    r.tile = winograd_stride(node->in.channels);
    r.block = BLOCK;
    for (; r.first < tiles; r.first += r.count) {
        r.count = size_min(tiles - r.first, round_tiles(&r.tiling, threads));
        r.point = winograd_stride(r.count * r.tile);
        /* Chunks get smaller only for threads that would otherwise be idle. */
        const size_t most = div_ceil(r.count, blocked_best()->tile_pixels);

        r.chunks =
            size_max(div_ceil(r.count, CHUNK_TILES), size_min(div_ceil(threads, r.panels), most));
        split_inputs(&r);
        infer_split(r.pass, r.chunks * r.panels, cost_of(node, r.count), run_items, &r);
    }
}

/* The transformed input is as in struct few_tiles. */
static void run_unstored(struct round r)
{
    const struct node *node = r.pass->step->node;
    const size_t tiles = winograd_columns(&r.tiling);

    r.tile = BLOCK;
    r.point = FEW_TILES * r.tile;
    r.block = POINTS * r.point;
    for (; r.first < tiles; r.first += r.count) {
        r.count = size_min(tiles - r.first, FEW_TILES);
        split_inputs(&r);
        /* Transforming the kernels costs as much again. */
        infer_split(r.pass, div_ceil(node->layer.units, BLOCK), cost_of(node, 2 * FEW_TILES),
                    run_few_tiles, &r);
    }
}

void infer_tiled(const struct infer_pass *pass)
{
    const struct infer_step *step = pass->step;
    const struct round first = {
        .pass = pass, .tiling = winograd_tiling(step->node, step->tail.pool, pass->op.count)};

    (infer_stores_points(step->node) ? run_stored : run_unstored)(first);
}
