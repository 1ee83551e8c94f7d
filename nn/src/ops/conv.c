/* SPDX-License-Identifier: MIT */
/*
 * A convolution with its tail.  `keep` holds the choices of the pool, then the input of the batch
 * norm and what that keeps.  The norm works in place, except forward in training.
 */
#include "conv.h"

#include "../kernels/tiles.h"
#include "split.h"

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

/* For up to so many samples: fewer can take more, if they are packed or need margins. */
static struct conv_memory memory(const struct node *node, const struct tail *tail, size_t count)
{
    struct conv_memory most = {0, 0};

    for (size_t n = 1; n <= count; n = n < CONV_FEW_SAMPLES ? n + 1 : size_max(n + 1, count - 1)) {
        cover(&most, conv_output_memory(node, tail, n), 0);
        cover(&most, conv_weight_gradient_memory(node, n), unpooled_floats(node, tail, n));
        cover(&most, conv_input_gradient_memory(node, n), unpooled_floats(node, tail, n));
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

    return (struct spill){.forward = conv_output_memory(node, tail, count).scratch + norm / 2,
                          .backward = unpooled_floats(node, tail, count) +
                                      conv_weight_gradient_memory(node, count).scratch + norm,
                          .dx = conv_input_gradient_memory(node, count).scratch};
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

static void forward(const struct op_pass *pass)
{
    const struct op_pass conv = conv_pass(pass);

    conv_output(&conv);
    if (pass->tail.norm != NULL) {
        const struct op_pass norm = norm_pass(pass, conv.y);

        op_batch_norm.forward(&norm);
    }
}

/* Takes dy back through the activation, and through the pool into the scratch. */
static void undo_tail(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const struct node *pool = pass->tail.pool;
    const struct nn_shape in = pass->node->out, out = pool ? pool->out : in;
    const size_t in_row = in.width * pass->count, row = out.width * pass->count;

    for (size_t channel = part.first; channel < part.end; channel++) {
        const size_t at = channel * out.height * row;

        tail_backward(&pass->tail, pass->y + at, pass->dy + at, out.height * row);
        if (pool == NULL)
            continue;
        const struct pool rows = {.height = pool->layer.kernel[0],
                                  .width = pool->layer.kernel[1],
                                  .channels = out.height,
                                  .pixels = out.width,
                                  .count = pass->count,
                                  .x = pass->scratch + channel * in.height * in_row,
                                  .x_channel = pool->layer.kernel[0] * in_row,
                                  .x_row = in_row,
                                  .y = pass->dy + at,
                                  .place = pass->keep + at,
                                  .y_channel = row};

        if (out.height * rows.height < in.height || out.width * rows.width < in.width)
            memset(rows.x, 0, in.height * in_row * sizeof *rows.x);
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
    if (conv.tail.pool != NULL || conv.tail.activation != NULL)
        split(pass, node->layer.units, shape_size(node->out) * pass->count * COST_OF_VALUE,
              undo_tail, &conv);
    conv.scratch += unpooled_floats(node, &pass->tail, pass->count);
    if (!node->frozen) {
        conv_weight_gradient(&conv, dy);
        finite &= op_gradient_is_finite(&conv);
    }
    if (pass->dx[0] != NULL)
        conv_input_gradient(&conv, dy);
    return finite;
}

const struct op op_conv = {.reads = OP_READS_X,
                           .keep = keep,
                           .scratch = scratch,
                           .workspace = workspace,
                           .spill = spill,
                           .forward = forward,
                           .backward = backward};
