/* SPDX-License-Identifier: MIT */
/* The output by Winograd's algorithm, and the gradient by the input: the same correlation over dy,
 * with flipped kernels and with the roles of the channels exchanged. */
#include "winograd.h"

#include "../kernels/tiles.h"
#include "split.h"

enum {
    STORED_KERNELS_MAX = 96 * 96, /* their points stay in the second-level cache */
    BLOCK_CHANNELS = 48
};

bool winograd_pools(const struct tail *tail)
{
    return tail->pool != NULL && tail->pool->layer.kernel[0] == 2 &&
           tail->pool->layer.kernel[1] == 2;
}

struct tiling winograd_tiling(const struct node *node, const struct node *pool, size_t count)
{
    const struct nn_shape outputs = winograd_outputs(node, pool);

    return (struct tiling){{outputs.height, outputs.width}, count};
}

size_t winograd_columns(const struct tiling *tiling)
{
    return div_ceil(tiling->outputs[0], TILE_SIDE) * div_ceil(tiling->outputs[1], TILE_SIDE) *
           tiling->count;
}

static struct range points_along(size_t outputs, size_t tile)
{
    const struct range used = tile_outputs(outputs, tile);

    return (struct range){used.first, used.end == TILE_SIDE ? PATCH_SIDE : PATCH_SIDE - 1};
}

uint64_t winograd_points(const struct tiling *tiling, struct range columns)
{
    const size_t across = div_ceil(tiling->outputs[1], TILE_SIDE);
    uint64_t points = 0;

    for (size_t tile = columns.first / tiling->count; tile * tiling->count < columns.end; tile++)
        points |= patch_mask(points_along(tiling->outputs[0], tile / across),
                             points_along(tiling->outputs[1], tile % across));
    return points;
}

size_t winograd_block(size_t channels, size_t most)
{
    return whole_lines(div_ceil(channels, div_ceil(channels, most)));
}

size_t winograd_stride(size_t floats)
{
    return whole_lines(floats) | TRANSFORM_LANES;
}

/* ---------- blocks ---------- */

/*
 * A block of columns is transformed for all `in` channels.  Each block of `out` channels then sums
 * over the blocks of `in` channels, and is transformed back.
 */
struct blocking {
    size_t in, out; /* channels */
    size_t columns, in_block, out_block;
    bool stores_kernels; /* all are transformed first; else each block just before its use */
    size_t x_point, kernel_point, y_point; /* strides */
};

static struct blocking blocking_of(size_t in, size_t out, size_t columns)
{
    /* Storing the kernels pays only if several blocks of columns use them. */
    struct blocking b = {.in = in,
                         .out = out,
                         .stores_kernels =
                             in * out <= STORED_KERNELS_MAX && columns > 2 * ROWS_PANEL};

    b.columns = b.stores_kernels ? ROWS_PANEL : 2 * ROWS_PANEL;
    b.in_block = winograd_block(in, b.stores_kernels ? 2 * BLOCK_CHANNELS : BLOCK_CHANNELS);
    b.out_block = winograd_block(out, BLOCK_CHANNELS);
    b.x_point = winograd_stride(in * b.columns);
    b.kernel_point = winograd_stride(b.in_block * b.out_block);
    b.y_point = winograd_stride(b.out_block * b.columns);
    return b;
}

static size_t kernel_blocks(const struct blocking *b)
{
    return div_ceil(b->in, b->in_block) * div_ceil(b->out, b->out_block);
}

static void cover(struct conv_memory *most, struct blocking b)
{
    const size_t tiles = POINTS * (b.x_point + b.y_point), kernels = POINTS * b.kernel_point;

    most->scratch = size_max(most->scratch, b.stores_kernels ? kernel_blocks(&b) * kernels : 0);
    most->workspace = size_max(most->workspace, tiles + (b.stores_kernels ? 0 : kernels));
}

struct conv_memory winograd_memory(const struct node *node)
{
    struct conv_memory most = {0};

    for (int many = 0; many < 2; many++) {
        cover(&most, blocking_of(node->in.channels, node->layer.units, many ? SIZE_MAX : 1));
        cover(&most, blocking_of(node->layer.units, node->in.channels, many ? SIZE_MAX : 1));
    }
    return most;
}

/* ---------- the correlation ---------- */

struct correlation {
    const struct op_pass *pass;
    bool is_backward;
    struct blocking b;
    struct tile_transform x, y; /* of all channels; the columns and points are not set */
};

static struct range block_at(size_t first, size_t block, size_t count)
{
    return (struct range){first, size_min(first + block, count)};
}

/* Backward, `in` are the layer's units, and `out` its input channels. */
static void transform_kernels(const struct correlation *c, struct range in, struct range out,
                              float *to)
{
    const struct node *node = c->pass->node;
    const struct range units = c->is_backward ? in : out, channels = c->is_backward ? out : in;

    transforms_best()->kernel(&(struct kernel_transform){
        .units = units.end - units.first,
        .channels = channels.end - channels.first,
        .from = c->pass->weights + node->at.weight + units.first * node_fan_in(node) +
                channels.first * KERNEL_TAPS,
        .to = to,
        .unit = node_fan_in(node),
        .point = c->b.kernel_point,
        .row = c->is_backward ? c->b.in_block : c->b.out_block,
        .flips = c->is_backward});
}

static float *stored_kernels(const struct correlation *c, struct range in, struct range out)
{
    const struct blocking *b = &c->b;
    const size_t idx =
        out.first / b->out_block * div_ceil(b->in, b->in_block) + in.first / b->in_block;

    return c->pass->scratch + idx * POINTS * b->kernel_point;
}

static void store_kernels(const void *arg, struct part part)
{
    const struct correlation *c = arg;
    const struct blocking *b = &c->b;
    const size_t across = div_ceil(b->in, b->in_block);

    for (size_t i = part.first; i < part.end; i++) {
        const struct range in = block_at(i % across * b->in_block, b->in_block, b->in);
        const struct range out = block_at(i / across * b->out_block, b->out_block, b->out);

        transform_kernels(c, in, out, stored_kernels(c, in, out));
    }
}

/* A block of columns in a thread's workspace. */
struct block {
    struct range columns;
    uint64_t points;
    size_t row; /* floats for the columns of one channel */
    float *x, *y, *kernels;
};

static void multiply(const struct correlation *c, const struct block *block, struct range in,
                     struct range out)
{
    const struct blocking *b = &c->b;
    const float *kernels = b->stores_kernels ? stored_kernels(c, in, out) : block->kernels;
    struct rows job = {.rows = out.end - out.first,
                       .cols = block->columns.end - block->columns.first,
                       .terms = in.end - in.first,
                       .a_row = c->is_backward ? b->in_block : 1,
                       .a_term = c->is_backward ? 1 : b->out_block,
                       .x_row = block->row,
                       .y_row = block->row,
                       .resumes = in.first > 0};
    const bool has_few = job.cols <= FEW_COLUMNS && !c->is_backward;

    if (!b->stores_kernels)
        transform_kernels(c, in, out, block->kernels);
    for (size_t p = 0; p < POINTS; p++) {
        if ((block->points >> p & 1) == 0)
            continue;
        job.a = kernels + p * b->kernel_point;
        job.x = block->x + p * b->x_point + in.first * block->row;
        job.y = block->y + p * b->y_point;
        job.next_x = job.x + b->x_point;
        (has_few ? transforms_best()->few_columns : tiles_best()->rows)(&job);
    }
}

static void compute_outputs(const struct correlation *c, const struct block *block,
                            struct range out)
{
    const struct blocking *b = &c->b;
    struct tile_transform y = c->y;
    const size_t at = out.first * y.size[0] * y.size[1] * y.tiling.count;

    for (size_t i = 0; i < b->in; i += b->in_block)
        multiply(c, block, block_at(i, b->in_block, b->in), out);
    y.columns = block->columns;
    y.channels = out.end - out.first;
    y.from = block->y;
    y.to += at;
    y.place = y.place == NULL ? NULL : y.place + at;
    y.point = b->y_point;
    y.row = block->row;
    y.bias = y.bias == NULL ? NULL : y.bias + out.first;
    transforms_best()->output(&y);
}

/* An item is a block of `out` channels of a block of columns. */
static void run_items(const void *arg, struct part part)
{
    const struct correlation *c = arg;
    const struct blocking *b = &c->b;
    const size_t across = div_ceil(b->out, b->out_block);
    struct block block = {.x = part.workspace,
                          .y = part.workspace + POINTS * b->x_point,
                          .kernels = part.workspace + POINTS * (b->x_point + b->y_point)};
    struct tile_transform x = c->x;

    x.to = block.x;
    x.point = b->x_point;
    for (size_t i = part.first; i < part.end; i++) {
        if (i == part.first || i % across == 0) {
            block.columns = x.columns =
                block_at(i / across * b->columns, b->columns, winograd_columns(&x.tiling));
            block.row = x.row = whole_lines(x.columns.end - x.columns.first);
            block.points = winograd_points(&x.tiling, x.columns);
            transforms_best()->input(&x);
        }
        compute_outputs(c, &block, block_at(i % across * b->out_block, b->out_block, b->out));
    }
}

static void correlate(struct correlation *c, struct tiling tiling, size_t out)
{
    const size_t in = c->x.channels, columns = winograd_columns(&tiling);

    c->b = blocking_of(in, out, columns);
    c->x.tiling = c->y.tiling = tiling;
    if (c->b.stores_kernels)
        split(c->pass, kernel_blocks(&c->b), in * out * POINTS * COST_OF_VALUE, store_kernels, c);
    split(c->pass, div_ceil(columns, c->b.columns) * div_ceil(out, c->b.out_block),
          in * out * POINTS * columns, run_items, c);
}

void winograd_output(const struct op_pass *pass, float *y)
{
    const struct node *node = pass->node;
    const struct nn_layer *l = &node->layer;
    const bool pools = winograd_pools(&pass->tail);
    const struct nn_shape out = pools ? pass->tail.pool->out : node->out;
    struct correlation c = {.pass = pass,
                            .x = {.channels = node->in.channels,
                                  .from = pass->x[0],
                                  .size = {node->in.height, node->in.width},
                                  .pad = {l->pad[0], l->pad[1]}},
                            .y = {.size = {out.height, out.width},
                                  .pools = pools,
                                  .place = pools && pass->training ? pass->keep : NULL,
                                  .bias = l->no_bias ? NULL : pass->weights + node->at.bias}};

    c.y.to = y;
    correlate(&c, winograd_tiling(node, pass->tail.pool, pass->count), l->units);
}

void winograd_input_gradient(const struct op_pass *pass, const float *dy)
{
    const struct node *node = pass->node;
    const struct nn_layer *l = &node->layer;
    struct correlation c = {.pass = pass,
                            .is_backward = true,
                            .x = {.channels = l->units,
                                  .from = dy,
                                  .size = {node->out.height, node->out.width},
                                  .pad = {2 - l->pad[0], 2 - l->pad[1]}},
                            .y = {.to = pass->dx_total ? pass->dx_total : pass->dx[0],
                                  .size = {node->in.height, node->in.width},
                                  .adds = pass->dx_total != NULL}};

    correlate(&c, (struct tiling){{node->in.height, node->in.width}, pass->count},
              node->in.channels);
}
