/* SPDX-License-Identifier: MIT */
/*
 * A convolution with its tail.  `keep` holds the choices of the pool, then the input of the batch
 * norm and what that keeps.  Where it can, the norm works in place in y and dy.  Otherwise its
 * gradient replaces its kept input.
 */
#include "conv.h"

#include "../kernels/tiles.h"
#include "correlate.h"
#include "signs.h"
#include "winograd.h"

#include <string.h>

/* Of the input and the output of groups that are computed together. */
enum { CACHED_FLOATS = 32 * 1024 };

static size_t pool_floats(const struct tail *tail, size_t count)
{
    return tail->pool == NULL ? 0 : whole_lines(shape_size(tail->pool->out) * count);
}

static size_t keep(const struct node *node, const struct tail *tail, size_t count)
{
    const struct node *norm = tail->norm;

    (void)node;
    return pool_floats(tail, count) +
           (norm ? shape_size(norm->in) * count + op_batch_norm.keep(norm, tail, count) : 0);
}

static size_t unpooled_floats(const struct node *node, const struct tail *tail, size_t count)
{
    return tail->pool == NULL ? 0 : whole_lines(shape_size(node->out) * count);
}

static void cover(struct conv_memory *most, struct conv_memory pass, size_t offset)
{
    most->scratch = size_max(most->scratch, offset + pass.scratch);
    most->workspace = size_max(most->workspace, pass.workspace);
}

/* Of each pass, beside the unpooled values. */
struct passes {
    struct conv_memory output, weight_gradient, input_gradient;
};

static struct passes passes_of(const struct node *node, const struct tail *tail, size_t count)
{
    if (!winograd_applies(node)) {
        return (struct passes){conv_output_memory(node, tail, count),
                               conv_weight_gradient_memory(node, count),
                               conv_input_gradient_memory(node, count)};
    }
    struct passes passes = {winograd_memory(node), winograd_weight_gradient_memory(node, count),
                            winograd_memory(node)};

    if (!winograd_pools(tail))
        passes.output.scratch += unpooled_floats(node, tail, count);
    return passes;
}

/* For up to so many samples: fewer can take more, if they are packed or need margins. */
static struct conv_memory memory(const struct node *node, const struct tail *tail, size_t count)
{
    struct conv_memory most = {0};

    for (size_t n = 1; n <= count; n = n < CONV_FEW_SAMPLES ? n + 1 : size_max(n + 1, count - 1)) {
        const struct passes passes = passes_of(node, tail, n);

        cover(&most, passes.output, 0);
        if (winograd_applies(node) && !winograd_predicts(node))
            cover(&most, conv_output_memory(node, tail, n), 0);
        cover(&most, passes.weight_gradient, unpooled_floats(node, tail, n));
        cover(&most, passes.input_gradient, unpooled_floats(node, tail, n));
    }
    return most;
}

static size_t scratch(const struct node *node, const struct tail *tail, size_t count)
{
    return memory(node, tail, count).scratch;
}

static size_t workspace(const struct node *node, const struct tail *tail, size_t count)
{
    const size_t norm = tail->norm ? op_batch_norm.workspace(tail->norm, tail, count) : 0;

    return size_max(memory(node, tail, count).workspace, norm);
}

static size_t used(struct conv_memory memory)
{
    return memory.scratch - memory.idle;
}

static struct spill spill(const struct node *node, const struct tail *tail, size_t count)
{
    /* The norm reads its input back, and writes a gradient for the convolution to read. */
    const size_t norm = tail->norm == NULL ? 0 : shape_size(tail->norm->in) * count;
    const struct passes passes = passes_of(node, tail, count);

    return (struct spill){.forward = used(passes.output) + norm / 2,
                          .backward = unpooled_floats(node, tail, count) +
                                      used(passes.weight_gradient) + norm,
                          .dx = used(passes.input_gradient)};
}

/* The part of the step before the norm. */
static struct op_pass conv_pass(const struct op_pass *pass)
{
    struct op_pass conv = *pass;

    if (pass->tail.norm != NULL) {
        float *kept = pass->keep + pool_floats(&pass->tail, pass->count);
        const bool pools = pass->tail.last_pool != NULL;

        conv.tail = (struct tail){.pool = pass->tail.pool};
        if (pass->training || pools)
            conv.y = kept;
        if (pools || pass->dx[1] == pass->dy)
            conv.dy = kept;
    }
    return conv;
}

static struct op_pass norm_pass(const struct op_pass *pass, const struct op_pass *conv)
{
    struct op_pass norm = *pass;

    norm.node = pass->tail.norm;
    norm.x[0] = conv->y;
    norm.keep += pool_floats(&pass->tail, pass->count) + shape_size(norm.node->in) * pass->count;
    norm.dx[0] = conv->dy;
    return norm;
}

static struct nn_shape pooled_shape(const struct op_pass *pass)
{
    return pass->tail.pool ? pass->tail.pool->out : pass->node->out;
}

/* Some pooled rows of one channel, and where they lie in y. */
struct band {
    size_t channel;
    struct range rows;
    size_t at, floats;
};

static struct band band_of(const struct op_pass *pass, struct part part, size_t channel)
{
    const struct nn_shape out = pooled_shape(pass);
    const struct range rows = rows_of_channel(part, channel, out.height);
    const size_t row = out.width * pass->count;

    return (struct band){channel, rows, (channel * out.height + rows.first) * row,
                         (rows.end - rows.first) * row};
}

/* A band of the pool, between the scratch and `pooled`. */
static struct pool pool_of(const struct op_pass *pass, const struct band *band, float *pooled)
{
    const struct node *pool = pass->tail.pool;
    const size_t in_row = pool->in.width * pass->count, height = pool->layer.kernel[0];
    const size_t top = band->channel * pool->in.height + band->rows.first * height;

    return (struct pool){.height = height,
                         .width = pool->layer.kernel[1],
                         .channels = band->rows.end - band->rows.first,
                         .pixels = pool->out.width,
                         .count = pass->count,
                         .x = pass->scratch + top * in_row,
                         .x_channel = height * in_row,
                         .x_row = in_row,
                         .y = pooled + band->at,
                         .place = pass->keep + band->at,
                         .keeps = pass->training,
                         .y_channel = pool->out.width * pass->count};
}

/* An item is a pooled row of a channel. */
static void split_tail(const struct op_pass *pass, split_fn *fn)
{
    const struct nn_shape out = pooled_shape(pass);

    if (pass->tail.pool != NULL || pass->tail.activation != NULL)
        split(pass, (size_t)out.channels * out.height,
              shape_size(pass->node->out) * pass->count * COST_OF_VALUE, fn, pass);
}

/* What winograd_output has left: pools the scratch into y, and activates that. */
static void apply_tail(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t height = pooled_shape(pass).height;

    for (size_t channel = part.first / height; channel * height < part.end; channel++) {
        const struct band band = band_of(pass, part, channel);

        if (pass->tail.pool != NULL && !winograd_pools(&pass->tail)) {
            const struct pool rows = pool_of(pass, &band, pass->y);

            tiles_best()->pool(&rows);
        }
        tail_forward(&pass->tail, pass->y + band.at, band.floats);
    }
}

static void winograd_forward(const struct op_pass *pass)
{
    const bool leaves_pool = pass->tail.pool != NULL && !winograd_pools(&pass->tail);
    struct op_pass conv = *pass;

    if (leaves_pool)
        conv.scratch += unpooled_floats(pass->node, &pass->tail, pass->count);
    winograd_output(&conv, leaves_pool ? pass->scratch : pass->y);
    if (leaves_pool || pass->tail.activation != NULL)
        split_tail(pass, apply_tail);
}

/* How many groups go through a pass together.  A padded copy of few channels stays in the cache,
 * but threads need all of them to share. */
static uint32_t groups_at_once(const struct op_pass *pass)
{
    const struct node *node = pass->node;
    const size_t floats = (shape_size(node->in) + shape_size(node->out)) * pass->count;

    if (split_width(pass, floats * COST_OF_VALUE) > 1)
        return node->layer.groups;
    return (uint32_t)div_ceil(node->layer.groups, div_ceil(floats, CACHED_FLOATS));
}

/* Some groups from `first` on as a convolution of their own, whose node is written to `node`. */
static struct op_pass part_of(const struct op_pass *pass, uint32_t first, uint32_t most,
                              struct node *node)
{
    const struct node *whole = pass->node;
    const uint32_t groups = whole->layer.groups;
    const size_t in = shape_size(whole->in) / groups * first * pass->count;
    const size_t out = shape_size(pooled_shape(pass)) / groups * first * pass->count;
    const size_t channel = (size_t)whole->in.channels / groups * first;
    const size_t unit = (size_t)whole->layer.units / groups * first;
    struct op_pass part = *pass;

    *node = *whole;
    node->fast_math = false; /* a lone group might look as if Winograd's algorithm applied */
    node->bf16_math = rounded_applies(whole); /* as when its memory was sized */
    node->layer.groups = (uint32_t)size_min(groups - first, most);
    node->in.channels = whole->in.channels / groups * node->layer.groups;
    node->out.channels = node->layer.units = whole->layer.units / groups * node->layer.groups;
    node->at.weight += unit * node_fan_in(whole);
    node->at.bias += unit;
    part.node = node;
    part.x[0] += in;
    part.y = pass->y == NULL ? NULL : pass->y + out;
    part.keep = pass->tail.pool == NULL ? NULL : pass->keep + out;
    part.dx[0] = pass->dx[0] == NULL ? NULL : pass->dx[0] + in;
    part.dx_total = pass->dx_total == NULL ? NULL : pass->dx_total + in;
    if (pass->x_signs != NULL)
        part.x_signs += channel * signs_channel_len(whole->in, pass->count);
    return part;
}

static void direct_forward(const struct op_pass *pass)
{
    const uint32_t most = groups_at_once(pass);
    struct node node;

    for (uint32_t first = 0; first < pass->node->layer.groups; first += most) {
        const struct op_pass part = part_of(pass, first, most, &node);

        conv_output(&part);
    }
}

static void forward(const struct op_pass *pass)
{
    const struct op_pass conv = conv_pass(pass);
    const bool uses_winograd = (pass->training ? winograd_applies : winograd_predicts)(pass->node);

    (uses_winograd ? winograd_forward : direct_forward)(&conv);
    if (pass->tail.norm != NULL) {
        const struct op_pass norm = norm_pass(pass, &conv);

        op_batch_norm.forward(&norm);
    }
}

static void unpool(const struct op_pass *pass, const struct band *band)
{
    const struct nn_shape in = pass->tail.pool->in, out = pass->tail.pool->out;
    const struct pool rows = pool_of(pass, band, pass->dy);
    const size_t top = band->rows.first * rows.height;
    const size_t bottom = band->rows.end == out.height ? in.height : band->rows.end * rows.height;

    /* Pixels below or right of the last window get no gradient. */
    if (out.height * rows.height < in.height || out.width * rows.width < in.width)
        memset(rows.x, 0, (bottom - top) * rows.x_row * sizeof *rows.x);
    tiles_best()->unpool(&rows);
}

/* Takes dy back through the activation, and through the pool into the scratch. */
static void undo_tail(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t height = pooled_shape(pass).height;

    for (size_t channel = part.first / height; channel * height < part.end; channel++) {
        const struct band band = band_of(pass, part, channel);

        tail_backward(&pass->tail, pass->y + band.at, pass->dy + band.at, band.floats);
        if (pass->tail.pool != NULL)
            unpool(pass, &band);
    }
}

static void find_gradients(const struct op_pass *pass, const float *dy)
{
    const struct node *node = pass->node;

    if (!node->frozen && !node->layer.no_bias)
        conv_bias_gradient(pass, dy);
    if (!node->frozen)
        (winograd_applies(node) ? winograd_weight_gradient : conv_weight_gradient)(pass, dy);
    if (pass->dx[0] != NULL)
        (winograd_applies(node) ? winograd_input_gradient : conv_input_gradient)(pass, dy);
}

static void direct_gradients(const struct op_pass *pass, const float *dy)
{
    const uint32_t groups = pass->node->layer.groups, most = groups_at_once(pass);
    const size_t group_floats = shape_size(pass->node->out) / groups * pass->count;
    struct node node;

    for (uint32_t first = 0; first < groups; first += most) {
        const struct op_pass part = part_of(pass, first, most, &node);

        find_gradients(&part, dy + first * group_floats);
    }
}

static bool backward(const struct op_pass *pass)
{
    const struct node *node = pass->node;
    struct op_pass conv = conv_pass(pass);
    const float *dy = pass->tail.pool ? pass->scratch : conv.dy;
    bool finite = true;

    if (pass->tail.norm != NULL) {
        const struct op_pass norm = norm_pass(pass, &conv);

        finite = op_batch_norm.backward(&norm);
    }
    split_tail(&conv, undo_tail);
    conv.scratch += unpooled_floats(node, &pass->tail, pass->count);
    (winograd_applies(node) ? find_gradients : direct_gradients)(&conv, dy);
    return finite && (node->frozen || op_gradient_is_finite(&conv));
}

const struct op op_conv = {.reads = OP_READS_X,
                           .keep = keep,
                           .scratch = scratch,
                           .workspace = workspace,
                           .spill = spill,
                           .forward = forward,
                           .backward = backward};
