/* SPDX-License-Identifier: MIT */
/*
 * The gradient of a convolution by its weights.  The order of the sum is that of `struct dots`:
 * float j of each row of dy goes to lane j mod 16, and the lanes are added as a tree.
 *
 * DESIGN: with few channels the lanes are those of a vector.  With many, that takes sixteen times
 * the cache of a matrix product.  There x and dy are transposed to channels-last panels, and each
 * lane and tap is a matrix product over a table of positions that leaves out the padding.  A
 * 1 x 1 kernel uses each value too rarely to repay the transposes, unless its sums are short.
 */
#include "../kernels/tiles.h"
#include "conv.h"
#include "correlate.h"
#include "rounded.h"

#include <assert.h>

enum {
    LANES = 16,
    LEVELS = 5, /* of the tree of lanes */
    CHANNELS_MIN = 16,
    TAPS_MAX = 49,
    X_PANEL = ROWS_PANEL,
    DY_PANEL = 24,
    TILE_FLOATS = DY_PANEL * X_PANEL,
    CHUNK_TERMS = 128,
    SHORT_POSITIONS = 1024,
    STRIP_CHANNELS = 8, /* transposed together: few enough streams for the hardware to prefetch */
    STRIP_ITEMS = 64,
    SAMPLED_POSITIONS = 8, /* transposed together, so they must be samples of one pixel */
    DOTS_ROWS = 6,         /* a register tile of `struct dots`, in its widest build */
    DOTS_COLS = 4,
    CACHE_FLOATS = 100 * 1024 /* of x that may be expected to stay in the second-level cache */
};

static bool is_pointwise(const struct node *node)
{
    return node->layer.kernel[0] == 1 && node->layer.kernel[1] == 1 && !node_has_stride(node);
}

static size_t runs_of(const struct op_pass *pass)
{
    return conv_sum_rows(pass->node, pass->tail.pool);
}

static size_t positions_of(struct nn_shape shape, size_t count)
{
    return (size_t)shape.height * shape.width * count;
}

static size_t cost_of(const struct op_pass *pass)
{
    return shape_size(pass->node->out) * pass->count * node_fan_in(pass->node);
}

/* ---------- in place ---------- */

struct direct {
    const struct op_pass *pass;
    const float *dy;
    struct image image;
    size_t down, across; /* ranges of units by ranges of their weights */
};

static struct dots dots_of(const struct direct *d, size_t channel)
{
    const size_t plane = positions_of(d->pass->node->out, d->pass->count), runs = runs_of(d->pass);

    return (struct dots){.runs = runs,
                         .len = plane / runs,
                         .a = d->dy + channel * plane,
                         .a_row = plane,
                         .a_run = plane / runs};
}

static void direct_cell(const struct direct *d, struct range units, struct range weights,
                        const size_t *at)
{
    const struct node *node = d->pass->node;
    const struct nn_layer *l = &node->layer;
    const size_t in = node->in.channels / l->groups, out = l->units / l->groups;

    for (size_t i = units.first; i < units.end;) {
        struct dots job = dots_of(d, i);

        job.rows = size_min(units.end - i, out - i % out);
        job.cols = weights.end - weights.first;
        job.x = d->image.data + i / out * in * d->image.plane;
        job.at = at + weights.first;
        job.x_run = l->stride[0] * d->image.row;
        job.y_row = node_fan_in(node);
        job.y = d->pass->grad + node->at.weight + i * job.y_row + weights.first;
        (rounded_applies(node) ? rounded_dots : tiles_best()->dots)(&job);
        i += job.rows;
    }
}

/* Range idx of `ranges` that share `count` things in multiples of `unit`. */
static struct range share_of(size_t count, size_t unit, size_t idx, size_t ranges)
{
    const size_t units = div_ceil(count, unit);

    return (struct range){units * idx / ranges * unit,
                          size_min(units * (idx + 1) / ranges * unit, count)};
}

static void direct_cells(const void *arg, struct part part)
{
    const struct direct *d = arg;
    const struct node *node = d->pass->node;
    const struct nn_layer *l = &node->layer;
    size_t *at = (size_t *)(void *)part.workspace, *next = at;

    for (size_t channel = 0; channel < node->in.channels / l->groups; channel++) {
        for (size_t y = 0; y < l->kernel[0]; y++) {
            for (size_t x = 0; x < l->kernel[1]; x++)
                *next++ = channel * d->image.plane + y * d->image.row + image_column(&d->image, x);
        }
    }
    for (size_t cell = part.first; cell < part.end; cell++) {
        direct_cell(d, share_of(l->units, DOTS_ROWS / 2, cell / d->across, d->down),
                    share_of(node_fan_in(node), DOTS_COLS, cell % d->across, d->across), at);
    }
}

/* Threads get whole register tiles, or halves if there are too few of those. */
static void multiply_direct(const struct op_pass *pass, const float *dy)
{
    const struct node *node = pass->node;
    const size_t threads = split_width(pass, cost_of(pass));
    const size_t tiles_across = div_ceil(node_fan_in(node), DOTS_COLS);
    struct direct d = {.pass = pass, .dy = dy, .image = image_of_input(node, pass->count, false)};

    d.down = size_min(threads, div_ceil(node->layer.units, DOTS_ROWS));
    d.across = size_min(threads / d.down, tiles_across);
    d.down = size_min(threads / d.across, div_ceil(node->layer.units, DOTS_ROWS / 2));
    image_load(&d.image, pass, pass->x[0], pass->scratch);
    split(pass, d.down * d.across, cost_of(pass), direct_cells, &d);
}

static void bias_channels(const void *arg, struct part part)
{
    const struct direct *d = arg;
    struct dots job = dots_of(d, part.first);

    job.rows = part.end - part.first;
    job.y = d->pass->grad + d->pass->node->at.bias + part.first;
    tiles_best()->sums(&job);
}

void conv_bias_gradient(const struct op_pass *pass, const float *dy)
{
    const struct node *node = pass->node;

    split(pass, node->layer.units, shape_size(node->out) * pass->count * COST_OF_VALUE,
          bias_channels, &(struct direct){.pass = pass, .dy = dy});
}

/* ---------- transposed ---------- */

/* A group's channels as (count, position mod LANES, position / LANES, width). */
struct panels {
    const float *from; /* (channels, plane) */
    float *to;
    size_t channels, positions;
    size_t plane; /* floats of a channel; more than its positions if `sampled` is set */
    const struct op_pass *sampled; /* only the pixels that this 1 x 1 kernel meets; or NULL: all */
    size_t count, width;
    size_t lane;  /* floats from one position to the next */
    size_t block; /* panels that are multiplied together */
};

struct product {
    const struct op_pass *pass;
    struct panels x, dy;
    size_t taps;
    size_t shared;  /* so many lanes are samples of the same pixels, and use one table */
    size_t terms;   /* of a lane, at most */
    size_t *tables; /* (LANES / shared, taps): the number of terms, their offsets in dy, and in x */
    size_t sweep;   /* blocks of x that stay in the cache while all of dy passes */
    float *grad;    /* of the group */
};

/* Leaves of up to so many samples are transposed. */
static size_t transposed_samples_max(const struct node *node)
{
    const struct nn_layer *l = &node->layer;

    if (size_min(node->in.channels, l->units) / l->groups < CHANNELS_MIN ||
        l->kernel[0] * l->kernel[1] > TAPS_MAX || rounded_applies(node))
        return 0;
    return is_pointwise(node) ? SHORT_POSITIONS / positions_of(node->out, 1) : SIZE_MAX;
}

static struct panels panels_of(size_t channels, size_t positions, size_t width)
{
    return (struct panels){.channels = channels,
                           .positions = positions,
                           .plane = positions,
                           .count = div_ceil(channels, width),
                           .width = width,
                           .lane = (div_ceil(positions, LANES) | 1) * width,
                           .block = 1};
}

static size_t panels_floats(const struct panels *p)
{
    return p->count * LANES * p->lane;
}

static size_t offset_of(const struct panels *p, size_t position)
{
    return position % LANES * p->lane + position / LANES * p->width;
}

/* A 1 x 1 kernel with a stride meets only some pixels.  The others need not be transposed. */
static bool samples_x(const struct node *node, size_t count)
{
    return node->layer.kernel[0] == 1 && node->layer.kernel[1] == 1 && node_has_stride(node) &&
           count % SAMPLED_POSITIONS == 0;
}

static struct product product_of(const struct node *node, size_t count)
{
    const struct nn_layer *l = &node->layer;
    const struct nn_shape x = samples_x(node, count) ? node->out : node->in;
    struct product p = {
        .x = panels_of(node->in.channels / l->groups, positions_of(x, count), X_PANEL),
        .dy = panels_of(l->units / l->groups, positions_of(node->out, count), DY_PANEL),
        .taps = (size_t)l->kernel[0] * l->kernel[1],
        .shared = size_min(count & -count, LANES),
        .terms = node->out.height * div_ceil(node->out.width * count, LANES)};

    assert(p.dy.positions > 0);
    p.x.plane = positions_of(node->in, count);
    /* Short sums keep their operands in the cache, and long sums their results. */
    p.sweep = size_max(CACHE_FLOATS / (p.dy.positions * X_PANEL), 1);
    if (p.sweep == 1) {
        p.x.block = size_min(p.x.count, p.taps == 1 ? 8 : 2);
        p.dy.block = size_min(p.dy.count, p.taps == 1 ? 11 : 3);
    }
    return p;
}

static size_t level_floats(const struct product *p)
{
    return p->dy.block * p->x.block * p->taps * TILE_FLOATS;
}

static size_t *table_of(const struct product *p, size_t idx)
{
    return p->tables + idx * (1 + 2 * p->terms);
}

static void fill_table(const struct product *p, size_t lane, size_t tap, size_t *table)
{
    const struct node *node = p->pass->node;
    const struct nn_layer *l = &node->layer;
    const size_t count = p->pass->count, runs = runs_of(p->pass), len = p->dy.positions / runs;
    const size_t width = runs == node->out.height ? node->in.width : len / count;
    /* Above and left of the image, coordinates wrap around to very large numbers. */
    const size_t top = tap / l->kernel[1] - l->pad[0], left = tap % l->kernel[1] - l->pad[1];
    size_t terms = 0;

    for (size_t run = 0, y = top; run < runs; run++, y += l->stride[0]) {
        size_t x = left, sample = lane;

        for (size_t j = lane; y < node->in.height && j < len; j += LANES, sample += LANES) {
            for (; sample >= count; sample -= count)
                x += l->stride[1];
            if (x >= width)
                continue;
            const size_t position = run * len + j;

            terms++;
            table[terms] = offset_of(&p->dy, position);
            table[terms + p->terms] =
                offset_of(&p->x, p->x.sampled ? position : (y * width + x) * count + sample);
        }
    }
    table[0] = terms;
}

static void fill_tables(const void *arg, struct part part)
{
    const struct product *p = arg;

    for (size_t i = part.first; i < part.end; i++)
        fill_table(p, i / p->taps * p->shared, i % p->taps, table_of(p, i));
}

/* Where a position of sampled panels is in its channel. */
static size_t sampled_offset(const struct op_pass *pass, size_t position)
{
    const struct node *node = pass->node;
    const size_t pixel = position / pass->count;
    const size_t y = pixel / node->out.width * node->layer.stride[0];
    const size_t x = pixel % node->out.width * node->layer.stride[1];

    return (y * node->in.width + x) * pass->count + position % pass->count;
}

static void transpose_strip(const struct panels *p, size_t channel, struct range items)
{
    const struct tiles *tiles = tiles_best();
    const size_t end = size_min(items.end * LANES, p->positions);
    const size_t cols = p->sampled ? SAMPLED_POSITIONS : LANES;
    const float *from = p->from + channel * p->plane;
    float *to = p->to + channel / p->width * LANES * p->lane + channel % p->width;

    for (size_t i = items.first * LANES; i < end; i += cols) {
        tiles->transpose(
            &(struct copy){.to = to + offset_of(p, i),
                           .to_row = p->lane,
                           .from = from + (p->sampled ? sampled_offset(p->sampled, i) : i),
                           .from_row = p->plane,
                           .rows = size_min(p->channels - channel, STRIP_CHANNELS),
                           .cols = size_min(end - i, cols)});
    }
}

/* An item is LANES positions of all channels. */
static void transpose_positions(const void *arg, struct part part)
{
    const struct panels *p = arg;

    static_assert(X_PANEL % STRIP_CHANNELS == 0, "a strip lies in one panel");
    static_assert(DY_PANEL % STRIP_CHANNELS == 0, "a strip lies in one panel");
    for (size_t i = part.first; i < part.end; i += STRIP_ITEMS) {
        for (size_t channel = 0; channel < p->channels; channel += STRIP_CHANNELS)
            transpose_strip(p, channel, (struct range){i, size_min(i + STRIP_ITEMS, part.end)});
    }
}

static void transpose(const struct op_pass *pass, const struct panels *p)
{
    split(pass, div_ceil(p->positions, LANES), p->channels * p->positions * COST_OF_VALUE,
          transpose_positions, p);
}

/* Panels of dy times panels of x, for some taps. */
struct block {
    struct range dy, x, taps;
    float *sums; /* (LEVELS, dy, x, all taps, DY_PANEL, X_PANEL) */
};

/* Runs a job, whose terms are set, on every tile of the block. */
static void multiply_tiles(const struct product *p, const struct block *b, size_t sample,
                           struct rows *job)
{
    for (size_t i = b->dy.first; i < b->dy.end; i++) {
        job->rows = size_min(p->dy.channels - i * DY_PANEL, DY_PANEL);
        job->a = p->dy.to + (i * LANES + sample) * p->dy.lane;
        for (size_t j = b->x.first; j < b->x.end; j++, job->y += p->taps * TILE_FLOATS) {
            job->cols = size_min(p->x.channels - j * X_PANEL, X_PANEL);
            job->x = p->x.to + (j * LANES + sample) * p->x.lane;
            tiles_best()->rows(job);
        }
    }
}

/* In bit-reversed order the tree of lanes works like a binary counter on a stack of sums. */
static void multiply_block(const struct product *p, const struct block *b)
{
    static const uint8_t order[LANES] = {0, 8, 4, 12, 2, 10, 6, 14, 1, 9, 5, 13, 3, 11, 7, 15};
    struct rows job = {.a_row = 1, .y_row = X_PANEL, .y_level = (ptrdiff_t)level_floats(p)};
    float *top = b->sums;

    for (unsigned n = 0; n < LANES; n++) {
        const size_t tables = (size_t)(order[n] >> __builtin_ctzl(p->shared)) * p->taps;
        const int merges = __builtin_ctz(n + 1);

        for (size_t t = 0; t < p->terms; t += CHUNK_TERMS) {
            for (size_t tap = b->taps.first; tap < b->taps.end; tap++) {
                const size_t *table = table_of(p, tables + tap);

                if (t > 0 && t >= table[0])
                    continue;
                job.terms = size_min(table[0] - t, CHUNK_TERMS);
                job.a_at = table + 1 + t;
                job.at = job.a_at + p->terms;
                job.resumes = t > 0;
                job.merges = t + job.terms == table[0] ? (size_t)merges : 0;
                job.y = top + tap * TILE_FLOATS;
                multiply_tiles(p, b, order[n] & (p->shared - 1), &job);
            }
        }
        top += (1 - merges) * job.y_level;
    }
}

static void store_block(const struct product *p, const struct block *b)
{
    const struct tiles *tiles = tiles_best();
    const size_t row = p->x.channels * p->taps;
    const float *from = b->sums;

    for (size_t i = b->dy.first; i < b->dy.end; i++) {
        for (size_t j = b->x.first; j < b->x.end; j++, from += p->taps * TILE_FLOATS) {
            const size_t rows = size_min(p->dy.channels - i * DY_PANEL, DY_PANEL);
            const size_t cols = size_min(p->x.channels - j * X_PANEL, X_PANEL);
            float *to = p->grad + i * DY_PANEL * row + j * X_PANEL * p->taps;

            if (p->taps == 1)
                tiles->copy(&(struct copy){to, row, from, X_PANEL, rows, cols});
            for (size_t k = 0; p->taps > 1 && k < rows; k++)
                tiles->transpose(&(struct copy){to + k * row, p->taps, from + k * X_PANEL,
                                                TILE_FLOATS, p->taps, cols});
        }
    }
}

static size_t blocks_of(const struct panels *p)
{
    return div_ceil(p->count, p->block);
}

static struct range block_range(const struct panels *p, size_t idx)
{
    return (struct range){p->count * idx / blocks_of(p), p->count * (idx + 1) / blocks_of(p)};
}

static void run_blocks(const void *arg, struct part part)
{
    const struct product *p = arg;
    const size_t in_sweep = p->sweep * blocks_of(&p->dy);
    const size_t taps = p->sweep > 2 ? 1 : p->taps; /* at once */

    for (size_t i = part.first; i < part.end; i++) {
        const size_t first = i / in_sweep * p->sweep;
        const size_t across = size_min(blocks_of(&p->x) - first, p->sweep);
        struct block b = {.dy = block_range(&p->dy, i % in_sweep / across),
                          .x = block_range(&p->x, first + i % in_sweep % across),
                          .sums = part.workspace};

        for (size_t tap = 0; tap < p->taps; tap += taps) {
            b.taps = (struct range){tap, tap + taps};
            multiply_block(p, &b);
        }
        store_block(p, &b);
    }
}

static void multiply_transposed(const struct op_pass *pass, const float *dy)
{
    const struct node *node = pass->node;
    struct product p = product_of(node, pass->count);
    const size_t tables = LANES / p.shared * p.taps, cost = cost_of(pass) / node->layer.groups;
    const size_t threads = split_width(pass, cost);

    while (p.x.block * p.dy.block > 1 && blocks_of(&p.x) * blocks_of(&p.dy) % threads != 0 &&
           blocks_of(&p.x) * blocks_of(&p.dy) < 4 * threads)
        (2 * p.x.block > p.dy.block && p.x.block > 1 ? &p.x : &p.dy)->block--;
    p.pass = pass;
    p.x.sampled = samples_x(node, pass->count) ? pass : NULL;
    p.x.to = pass->scratch;
    p.dy.to = p.x.to + panels_floats(&p.x);
    p.tables = (size_t *)(void *)(p.dy.to + panels_floats(&p.dy));
    split(pass, tables, tables * p.terms * COST_OF_VALUE, fill_tables, &p);
    for (size_t group = 0; group < node->layer.groups; group++) {
        p.x.from = pass->x[0] + group * p.x.channels * p.x.plane;
        p.dy.from = dy + group * p.dy.channels * p.dy.positions;
        p.grad = pass->grad + node->at.weight + group * p.dy.channels * node_fan_in(node);
        transpose(pass, &p.dy);
        transpose(pass, &p.x);
        split(pass, blocks_of(&p.x) * blocks_of(&p.dy), cost, run_blocks, &p);
    }
}

/* ---------- either ---------- */

void conv_weight_gradient(const struct op_pass *pass, const float *dy)
{
    if (pass->count <= transposed_samples_max(pass->node))
        multiply_transposed(pass, dy);
    else
        multiply_direct(pass, dy);
}

struct conv_memory conv_weight_gradient_memory(const struct node *node, size_t count)
{
    const size_t transposed = size_min(count, transposed_samples_max(node));
    const size_t offsets = correlation_workspace(node_fan_in(node));

    if (transposed == 0)
        return (struct conv_memory){.scratch = image_of_input(node, count, false).floats,
                                    .workspace = offsets};
    /* A larger leaf of a 1 x 1 kernel needs only the offsets, but a smaller one may follow it. */
    const struct product p = product_of(node, transposed);
    const size_t tables = LANES * p.taps * (1 + 2 * p.terms) * sizeof(size_t) / sizeof(float);
    const size_t scratch = panels_floats(&p.x) + panels_floats(&p.dy) + tables;

    return (struct conv_memory){.scratch = scratch,
                                .workspace = size_max(LEVELS * level_floats(&p), offsets),
                                .idle = transposed < count ? scratch : 0};
}
