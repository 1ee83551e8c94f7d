/* SPDX-License-Identifier: MIT */
/*
 * A convolution with its tail.  `keep` holds the choices of the pool, then the input of the batch
 * norm and what that keeps.  The norm works in place, except forward in training.
 */
#include "conv.h"

#include "../kernels/tiles.h"
#include "split.h"
#include "winograd.h"

#include <string.h>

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
    struct conv_memory most = {0, 0};

    for (size_t n = 1; n <= count; n = n < CONV_FEW_SAMPLES ? n + 1 : size_max(n + 1, count - 1)) {
        const struct passes passes = passes_of(node, tail, n);

        cover(&most, passes.output, 0);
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
    return memory(node, tail, count).workspace;
}

static struct spill spill(const struct node *node, const struct tail *tail, size_t count)
{
    /* The norm reads its input back, and rewrites dy for the convolution to read. */
    const size_t norm = tail->norm == NULL ? 0 : shape_size(tail->norm->in) * count;
    const struct passes passes = passes_of(node, tail, count);

    return (struct spill){.forward = passes.output.scratch + norm / 2,
                          .backward = unpooled_floats(node, tail, count) +
                                      passes.weight_gradient.scratch + norm,
                          .dx = passes.input_gradient.scratch};
}

/* The part of the step before the norm. */
static struct op_pass conv_pass(const struct op_pass *pass)
{
    struct op_pass conv = *pass;

    if (pass->tail.norm != NULL) {
        conv.tail = (struct tail){.pool = pass->tail.pool};
        if (pass->training)
            conv.y = pass->keep + pool_floats(&pass->tail, pass->count);
    }
    return conv;
}

static struct op_pass norm_pass(const struct op_pass *pass, const float *x)
{
    struct op_pass norm = *pass;

    norm.node = pass->tail.norm;
    norm.x[0] = x;
    norm.keep += pool_floats(&pass->tail, pass->count) + shape_size(norm.node->in) * pass->count;
    norm.dx[0] = pass->dy;
    return norm;
}

/* One channel of the pool, between the scratch and `pooled`. */
static struct pool pool_of(const struct op_pass *pass, size_t channel, float *pooled)
{
    const struct node *pool = pass->tail.pool;
    const size_t in_row = pool->in.width * pass->count, row = pool->out.width * pass->count;
    const size_t at = channel * pool->out.height * row;

    return (struct pool){.height = pool->layer.kernel[0],
                         .width = pool->layer.kernel[1],
                         .channels = pool->out.height,
                         .pixels = pool->out.width,
                         .count = pass->count,
                         .x = pass->scratch + channel * pool->in.height * in_row,
                         .x_channel = pool->layer.kernel[0] * in_row,
                         .x_row = in_row,
                         .y = pooled + at,
                         .place = pass->keep + at,
                         .keeps = pass->training,
                         .y_channel = row};
}

static size_t pooled_plane(const struct op_pass *pass)
{
    const struct nn_shape out = pass->tail.pool ? pass->tail.pool->out : pass->node->out;

    return (size_t)out.height * out.width * pass->count;
}

static void split_tail(const struct op_pass *pass, split_fn *fn)
{
    const struct node *node = pass->node;

    if (pass->tail.pool != NULL || pass->tail.activation != NULL)
        split(pass, node->layer.units, shape_size(node->out) * pass->count * COST_OF_VALUE, fn,
              pass);
}

/* What winograd_output has left: pools the scratch into y, and activates that. */
static void apply_tail(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t plane = pooled_plane(pass);

    for (size_t channel = part.first; channel < part.end; channel++) {
        if (pass->tail.pool != NULL && !winograd_pools(&pass->tail)) {
            const struct pool rows = pool_of(pass, channel, pass->y);

            tiles_best()->pool(&rows);
        }
        tail_forward(&pass->tail, pass->y + channel * plane, plane);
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

static void forward(const struct op_pass *pass)
{
    const struct op_pass conv = conv_pass(pass);

    (winograd_applies(pass->node) ? winograd_forward : conv_output)(&conv);
    if (pass->tail.norm != NULL) {
        const struct op_pass norm = norm_pass(pass, conv.y);

        op_batch_norm.forward(&norm);
    }
}

/* Takes dy back through the activation, and through the pool into the scratch. */
static void undo_tail(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const struct nn_shape in = pass->node->out;
    const size_t plane = pooled_plane(pass);

    for (size_t channel = part.first; channel < part.end; channel++) {
        tail_backward(&pass->tail, pass->y + channel * plane, pass->dy + channel * plane, plane);
        if (pass->tail.pool == NULL)
            continue;
        const struct pool rows = pool_of(pass, channel, pass->dy);

        if (rows.channels * rows.height < in.height || rows.pixels * rows.width < in.width)
            memset(rows.x, 0, in.height * rows.x_row * sizeof *rows.x);
        tiles_best()->unpool(&rows);
    }
}

static bool backward(const struct op_pass *pass)
{
    const struct node *node = pass->node;
    const float *dy = pass->tail.pool ? pass->scratch : pass->dy;
    struct op_pass conv = conv_pass(pass);
    bool finite = true;

    if (pass->tail.norm != NULL) {
        const struct op_pass norm = norm_pass(pass, conv.y);

        finite = op_batch_norm.backward(&norm);
    }
    split_tail(&conv, undo_tail);
    conv.scratch += unpooled_floats(node, &pass->tail, pass->count);
    if (!node->frozen) {
        if (!node->layer.no_bias)
            conv_bias_gradient(&conv, dy);
        (winograd_applies(node) ? winograd_weight_gradient : conv_weight_gradient)(&conv, dy);
        finite &= op_gradient_is_finite(&conv);
    }
    if (pass->dx[0] != NULL)
        (winograd_applies(node) ? winograd_input_gradient : conv_input_gradient)(&conv, dy);
    return finite;
}

const struct op op_conv = {.reads = OP_READS_X,
                           .keep = keep,
                           .scratch = scratch,
                           .workspace = workspace,
                           .spill = spill,
                           .forward = forward,
                           .backward = backward};
