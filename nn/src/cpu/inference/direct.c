/* SPDX-License-Identifier: MIT */
/*
 * Convolutions and dense layers as products with packed weights.  The output pixels of all samples
 * are one list, which is cut into chunks.  The input of a chunk stays in the second-level cache
 * while the panels of weights stream by.
 */
#include "pass.h"

enum {
    CHUNK_PIXELS_MAX = 252,
    CHUNK_PIXELS_MIN = 48, /* fewer would wait for their weights to come from memory */
    CHUNK_FLOATS = 96 << 10,
    ITEMS_A_THREAD = 4
};

/* An item is one panel of one chunk. */
struct direct {
    const struct infer_pass *pass;
    size_t pixels, tiles, chunks, panels;
};

/* Chunks are whole register tiles. */
static size_t chunk_start(const struct direct *d, size_t chunk)
{
    return size_min(d->tiles * chunk / d->chunks * blocked_best()->tile_pixels, d->pixels);
}

static size_t find_spots(const struct direct *d, size_t chunk, struct spot *spots)
{
    const struct node *node = d->pass->step->node;
    const bool slides = node->layer.kind == NN_CONV;
    const uint32_t *stride = node->layer.stride, *pad = node->layer.pad;
    const size_t height = node->out.height, width = node->out.width;
    const size_t first = chunk_start(d, chunk), count = chunk_start(d, chunk + 1) - first;
    struct pixel output = {first / width / height, first / width % height, first % width};

    assert(count <= CHUNK_PIXELS_MAX);
    for (size_t i = 0; i < count; i++) {
        const struct pixel corner = {output.sample, output.y * stride[0] - pad[0],
                                     output.x * stride[1] - pad[1]};

        spots[i] = infer_spot(d->pass, output, slides ? corner : output);
        if (++output.x < width)
            continue;
        output.x = 0;
        if (++output.y == height)
            output = (struct pixel){.sample = output.sample + 1};
    }
    return count;
}

static void run_items(const void *arg, struct part part)
{
    const struct direct *d = arg;
    const struct infer_pass *pass = d->pass;
    const struct node *node = pass->step->node;
    const size_t channels = node->in.channels / size_max(node->layer.groups, 1); /* of a group */
    _Alignas(64) float sums[CHUNK_PIXELS_MAX * PANEL_BLOCKS_MAX * BLOCK];
    struct spot spots[CHUNK_PIXELS_MAX];
    struct finish finish;
    struct panel_product job = {.terms = node_fan_in(node),
                                .spots = spots,
                                .at = pass->weights.at,
                                .sums = sums,
                                .finish = &finish};

    for (size_t i = part.first; i < part.end; i++) {
        const struct panel panel = infer_panel(node, i % d->panels);

        if (i == part.first || i % d->panels == 0)
            job.pixels = find_spots(d, i / d->panels, spots);
        finish = infer_finish(pass, panel.unit / BLOCK);
        job.blocks = panel.blocks;
        job.x = pass->op.x[0] + value_channel(pass->x[0], panel.group * channels);
        job.weights = pass->weights.packed + panel.unit * job.terms;
        job.start = pass->weights.bias + panel.unit;
        blocked_best()->product(&job);
    }
}

static size_t chunks_for(const struct direct *d, size_t threads)
{
    const struct node *node = d->pass->step->node;
    const size_t tile = blocked_best()->tile_pixels;
    /* What one more output pixel adds to the input that is read. */
    const size_t floats =
        size_min(node_fan_in(node), div_ceil(shape_size(node->in), d->pixels / d->pass->op.count));
    const size_t cached =
        size_min(size_max(CHUNK_FLOATS / floats, CHUNK_PIXELS_MIN), CHUNK_PIXELS_MAX);
    const size_t for_cache = div_ceil(d->tiles, div_ceil(cached, tile));

    if (threads == 1)
        return for_cache;
    /* Chunks get too small for their weights only if threads would otherwise be idle. */
    const size_t for_balance =
        size_min(div_ceil(ITEMS_A_THREAD * threads, d->panels), d->pixels / CHUNK_PIXELS_MIN);
    const size_t for_threads = size_min(div_ceil(threads, d->panels), d->tiles);

    return size_max(for_cache, size_max(for_balance, for_threads));
}

void infer_direct(const struct infer_pass *pass)
{
    const struct node *node = pass->step->node;
    struct direct d = {.pass = pass,
                       .pixels = pass->op.count * node->out.height * node->out.width,
                       .panels = infer_panels(node)};
    /* With few pixels, reading a weight costs more than using it. */
    const size_t cost = size_max(d.pixels, 8) * whole_lines(node->layer.units) *
                        (node_fan_in(node) + COST_OF_VALUE);

    d.tiles = div_ceil(d.pixels, blocked_best()->tile_pixels);
    d.chunks = chunks_for(&d, infer_threads(pass, cost));
    infer_split(pass, d.chunks * d.panels, cost, run_items, &d);
}
