/* SPDX-License-Identifier: MIT */
/*
 * The gradient by the weights, by Winograd's algorithm: G' [sum of (B' d B) . (A dy A')] G, where
 * the sum runs over the columns in order.
 *
 * DESIGN: x and dy are transformed in batches of columns.  With few channels the batches are small,
 * and stay in the cache beside all the sums.  With many, the sums would not fit.  One batch then
 * holds all columns if it can, and each block of sums is transformed back as soon as it is made.
 */
#include "../kernels/tiles.h"
#include "split.h"
#include "winograd.h"

#include <string.h>

enum { CACHED_KERNELS_MAX = 96 * 96, BLOCK_CHANNELS = 96, BATCH_MAX = 128 /* columns */ };

struct product {
    const struct op_pass *pass;
    const float *dy;
    struct tiling tiling;
    size_t channels, units;
    size_t channel_block, unit_block;
    size_t batch;                               /* columns, at most */
    size_t x_row, x_point, dy_point, sum_point; /* strides */

    struct range columns; /* of the current batch */
    size_t terms[POINTS]; /* how many of them each point sums */
    float *x_points;      /* (POINTS, channels, columns) */
    float *dy_points;     /* (unit blocks, POINTS, columns, units) */
    float *sums;          /* (blocks, POINTS, channels, units); NULL: in the workspace */
};

static struct product product_of(const struct node *node, struct tiling tiling)
{
    struct product p = {
        .tiling = tiling, .channels = node->in.channels, .units = node->layer.units};
    const bool is_small = p.channels * p.units <= CACHED_KERNELS_MAX;

    p.channel_block = winograd_block(p.channels, BLOCK_CHANNELS);
    p.unit_block = winograd_block(p.units, ROWS_PANEL);
    p.batch = size_min(is_small ? ROWS_PANEL : BATCH_MAX, winograd_columns(&tiling));
    p.x_row = whole_lines(p.batch);
    p.x_point = winograd_stride(p.channels * p.x_row);
    p.dy_point = winograd_stride(p.batch * p.unit_block);
    p.sum_point = winograd_stride(p.channel_block * p.unit_block);
    return p;
}

static size_t unit_blocks(const struct product *p)
{
    return div_ceil(p->units, p->unit_block);
}

static size_t blocks_of(const struct product *p)
{
    return unit_blocks(p) * div_ceil(p->channels, p->channel_block);
}

static bool has_one_batch(const struct product *p)
{
    return p->batch == winograd_columns(&p->tiling);
}

struct conv_memory winograd_weight_gradient_memory(const struct node *node, size_t count)
{
    const struct product p = product_of(node, winograd_tiling(node, NULL, count));
    const size_t sums = has_one_batch(&p) ? 0 : blocks_of(&p) * p.sum_point;

    return (struct conv_memory){.scratch =
                                    POINTS * (p.x_point + unit_blocks(&p) * p.dy_point + sums),
                                .workspace = POINTS * p.sum_point};
}

static void transform_x(const void *arg, struct part part)
{
    const struct product *p = arg;
    const struct node *node = p->pass->node;
    const size_t plane = (size_t)node->in.height * node->in.width * p->tiling.count;

    transforms_best()->input(
        &(struct tile_transform){.tiling = p->tiling,
                                 .columns = p->columns,
                                 .channels = part.end - part.first,
                                 .from = p->pass->x[0] + part.first * plane,
                                 .to = p->x_points + part.first * p->x_row,
                                 .size = {node->in.height, node->in.width},
                                 .point = p->x_point,
                                 .row = p->x_row,
                                 .pad = {node->layer.pad[0], node->layer.pad[1]}});
}

/* An item is one vector of units. */
static void transform_dy(const void *arg, struct part part)
{
    const struct product *p = arg;
    const struct nn_shape out = p->pass->node->out;
    const size_t plane = (size_t)out.height * out.width * p->tiling.count;
    const size_t end = size_min(part.end * TRANSFORM_LANES, p->units);

    for (size_t unit = part.first * TRANSFORM_LANES, count; unit < end; unit += count) {
        const size_t block = unit / p->unit_block, within = unit % p->unit_block;

        count = size_min(end - unit, p->unit_block - within);
        transforms_best()->output_gradient(
            &(struct tile_transform){.tiling = p->tiling,
                                     .columns = p->columns,
                                     .channels = count,
                                     .from = p->dy + unit * plane,
                                     .to = p->dy_points + block * POINTS * p->dy_point + within,
                                     .size = {out.height, out.width},
                                     .point = p->dy_point,
                                     .row = p->unit_block});
    }
}

/* For each point, the columns of the batch up to the last panel that needs it.  The rest would add
 * zeros. */
static void count_terms(struct product *p)
{
    memset(p->terms, 0, sizeof p->terms);
    for (size_t first = p->columns.first; first < p->columns.end; first += ROWS_PANEL) {
        const size_t end = size_min(first + ROWS_PANEL, p->columns.end);
        const uint64_t points = winograd_points(&p->tiling, (struct range){first, end});

        for (size_t i = 0; i < POINTS; i++) {
            if ((points >> i & 1) != 0)
                p->terms[i] = end - p->columns.first;
        }
    }
}

/* Some channels by some units. */
struct block {
    size_t channel, channels, unit, units;
    float *sums; /* (POINTS, channels, units) */
};

static struct block block_of(const struct product *p, size_t idx, float *workspace)
{
    const size_t channel = idx / unit_blocks(p) * p->channel_block;
    const size_t unit = idx % unit_blocks(p) * p->unit_block;

    return (struct block){channel, size_min(p->channels - channel, p->channel_block), unit,
                          size_min(p->units - unit, p->unit_block),
                          p->sums ? p->sums + idx * POINTS * p->sum_point : workspace};
}

static void multiply(const struct product *p, const struct block *b, size_t point)
{
    const float *dy = p->dy_points + (b->unit / p->unit_block * POINTS + point) * p->dy_point;
    const struct rows job = {.rows = b->channels,
                             .cols = b->units,
                             .terms = p->terms[point],
                             .a = p->x_points + point * p->x_point + b->channel * p->x_row,
                             .a_row = p->x_row,
                             .a_term = 1,
                             .x = dy,
                             .x_row = p->unit_block,
                             .y = b->sums + point * p->sum_point,
                             .y_row = p->unit_block,
                             .resumes = p->columns.first > 0,
                             .next_x = dy + p->dy_point};

    if (job.terms > 0 || !job.resumes)
        tiles_best()->rows(&job);
}

/* Adds the batch to the stored sums.  An item is one point of a block. */
static void add_batch(const void *arg, struct part part)
{
    for (size_t i = part.first; i < part.end; i++) {
        const struct block block = block_of(arg, i / POINTS, NULL);

        multiply(arg, &block, i % POINTS);
    }
}

/* Writes the gradient from the stored sums, or else from the only batch. */
static void finish_blocks(const void *arg, struct part part)
{
    const struct product *p = arg;
    const struct node *node = p->pass->node;
    float *grad = p->pass->grad + node->at.weight;

    for (size_t i = part.first; i < part.end; i++) {
        const struct block b = block_of(p, i, part.workspace);

        for (size_t point = 0; p->sums == NULL && point < POINTS; point++)
            multiply(p, &b, point);
        transforms_best()->kernel_gradient(&(struct kernel_transform){
            .units = b.units,
            .channels = b.channels,
            .from = b.sums,
            .to = grad + b.unit * node_fan_in(node) + b.channel * KERNEL_TAPS,
            .unit = node_fan_in(node),
            .point = p->sum_point,
            .row = p->unit_block});
    }
}

void winograd_weight_gradient(const struct op_pass *pass, const float *dy)
{
    struct product p =
        product_of(pass->node, winograd_tiling(pass->node, pass->tail.pool, pass->count));
    const size_t columns = winograd_columns(&p.tiling), values = POINTS * p.batch;

    p.pass = pass;
    p.dy = dy;
    p.x_points = pass->scratch;
    p.dy_points = p.x_points + POINTS * p.x_point;
    p.sums = has_one_batch(&p) ? NULL : p.dy_points + unit_blocks(&p) * POINTS * p.dy_point;
    for (size_t first = 0; first < columns; first += p.batch) {
        p.columns = (struct range){first, size_min(first + p.batch, columns)};
        split(pass, p.channels, p.channels * values * COST_OF_VALUE, transform_x, &p);
        split(pass, div_ceil(p.units, TRANSFORM_LANES), p.units * values * COST_OF_VALUE,
              transform_dy, &p);
        count_terms(&p);
        if (p.sums != NULL)
            split(pass, blocks_of(&p) * POINTS, p.channels * p.units * values, add_batch, &p);
    }
    split(pass, blocks_of(&p), p.channels * p.units * values, finish_blocks, &p);
}
