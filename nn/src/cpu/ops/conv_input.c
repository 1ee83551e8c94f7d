/* SPDX-License-Identifier: MIT */
/*
 * The gradient of a convolution by its input: the flipped kernel slides over dy.  With a stride of
 * n, every n-th pixel of the input meets the same taps, every n-th of the kernel.  Each such phase
 * is a correlation of its own.
 */
#include "../kernels/tiles.h"
#include "conv.h"
#include "rounded.h"
#include "signs.h"
#include "unfold.h"

#include <string.h>

enum {
    FLIP_BLOCK = 16, /* channels */
    /* A block of the gradient that is still in the second-level cache when it is gated. */
    GATED_CHANNELS = 264,
    GATED_COLS = 256,
    GATED_UNFOLDED_COLS = 512 /* every band reads all weights, and these kernels are larger */
};

struct phase {
    const struct op_pass *pass;
    struct correlation c;
    size_t pixel[2]; /* its first in dx */
    float *flipped;  /* (in channels, tap row, out channels of the group, tap column) */
    float *result;   /* (in channels, outputs, count) */
    bool unfolds;
};

static struct image image_of_dy(const struct node *node, size_t count)
{
    const struct nn_layer *l = &node->layer;
    const size_t in[2] = {node->in.height, node->in.width};
    struct image image = {.channels = l->units,
                          .size = {node->out.height, node->out.width},
                          .count = count,
                          .phases = 1};

    for (int k = 0; k < 2; k++) {
        const size_t end = (in[k] - 1 + l->pad[k]) / l->stride[k] + 1;

        image.before[k] = (l->kernel[k] - 1) / l->stride[k] - l->pad[k] / l->stride[k];
        image.after[k] = size_max(end, image.size[k]) - image.size[k];
    }
    return image_layout(image, correlation_skips_padding(node, count));
}

static bool unfolds(const struct node *node, size_t count)
{
    return image_of_dy(node, count).floats > 0 && unfold_applies(node, count);
}

static size_t flipped_floats(const struct node *node)
{
    return whole_lines(node->layer.units * node_fan_in(node));
}

struct conv_memory conv_input_gradient_memory(const struct node *node, size_t count)
{
    const struct nn_layer *l = &node->layer;
    const size_t image = image_of_dy(node, count).floats;
    const size_t phase = node->in.channels * div_ceil(node->in.height, l->stride[0]) *
                         div_ceil(node->in.width, l->stride[1]) * count;
    const size_t terms = (size_t)l->units / l->groups * l->kernel[0] * l->kernel[1];

    return (struct conv_memory){.scratch = image + flipped_floats(node) +
                                           (node_has_stride(node) ? phase : 0),
                                .workspace = correlation_workspace(terms),
                                .idle = unfolds(node, count) ? image : 0};
}

static struct axis axis_of(const struct nn_layer *l, int k, size_t size, size_t pixel)
{
    const size_t stride = l->stride[k], first = (pixel + l->pad[k]) % stride;
    const size_t taps = first < l->kernel[k] ? div_ceil(l->kernel[k] - first, stride) : 0;

    return (struct axis){div_ceil(size - pixel, stride), taps, 1,
                         (ptrdiff_t)taps - 1 - (ptrdiff_t)((pixel + l->pad[k]) / stride)};
}

/* The phase's first tap, which is its last in the kernel. */
static size_t last_tap(const struct phase *p, int k)
{
    const struct nn_layer *l = &p->pass->node->layer;

    return (p->pixel[k] + l->pad[k]) % l->stride[k] + (p->c.axis[k].taps - 1) * l->stride[k];
}

/* Flips the kernels between block.rows output and block.cols input channels. */
static void flip_block(const struct phase *p, struct copy block)
{
    const struct nn_layer *l = &p->pass->node->layer;
    const size_t width = p->c.axis[1].taps, area = (size_t)l->kernel[0] * l->kernel[1];

    if (area == 1) {
        tiles_best()->transpose(&block);
        return;
    }
    for (size_t channel = 0; channel < block.cols; channel++) {
        for (size_t y = 0; y < p->c.axis[0].taps; y++) {
            const float *from = block.from + channel * area - y * l->stride[0] * l->kernel[1];
            float *to = block.to + channel * block.to_row + y * p->c.in * width;

            for (size_t x = 0; x < width; x++) {
                for (size_t unit = 0; unit < block.rows; unit++)
                    to[unit * width + x] = (from - x * l->stride[1])[unit * block.from_row];
            }
        }
    }
}

static void flip_channels(const void *arg, struct part part)
{
    const struct phase *p = arg;
    const struct node *node = p->pass->node;
    const size_t units = p->c.in, in = p->c.out, width = p->c.axis[1].taps;
    const float *weights = p->pass->weights + node->at.weight +
                           last_tap(p, 0) * node->layer.kernel[1] + last_tap(p, 1);
    struct copy block = {.to_row = p->c.axis[0].taps * units * width,
                         .from_row = node_fan_in(node)};

    for (size_t i = part.first; i < part.end; i += block.cols) {
        const float *from =
            weights + i / in * units * block.from_row + i % in * (block.from_row / in);

        block.cols = size_min(size_min(part.end - i, in - i % in), FLIP_BLOCK);
        for (size_t unit = 0; unit < units; unit += block.rows) {
            block.rows = size_min(units - unit, FLIP_BLOCK);
            block.to = p->flipped + i * block.to_row + unit * width;
            block.from = from + unit * block.from_row;
            flip_block(p, block);
        }
    }
}

static void scatter(const struct phase *p, const struct patch *patch)
{
    const struct node *node = p->pass->node;
    const size_t count = p->pass->count, cols = p->c.axis[1].outputs;
    const struct tiles *tiles = tiles_best();

    for (size_t i = patch->channels.first; i < patch->channels.end; i++) {
        for (size_t y = patch->rows.first; y < patch->rows.end; y++) {
            const size_t row = i * node->in.height + p->pixel[0] + y * node->layer.stride[0];

            tiles->copy(
                &(struct copy){.to = p->pass->dx[0] + (row * node->in.width + p->pixel[1]) * count,
                               .to_row = node->layer.stride[1] * count,
                               .from = p->result + i * patch->y_channel + y * cols * count,
                               .from_row = count,
                               .rows = cols,
                               .cols = count});
        }
    }
}

static void compute_patch(const void *arg, struct patch patch)
{
    const struct phase *p = arg;
    const size_t row = p->c.axis[1].outputs * p->pass->count;

    patch.y_channel = p->c.axis[0].outputs * row;
    patch.y = p->result + patch.channels.first * patch.y_channel + patch.rows.first * row;
    if (p->pass->dx_total != NULL)
        patch.y_level = p->result - p->pass->dx_total;
    (p->unfolds ? unfold_correlate : correlate)(&p->c, &patch);
    if (p->result != p->pass->dx[0])
        scatter(p, &patch);
}

static void gate(const struct op_pass *pass, struct patch patch)
{
    const struct nn_shape in = pass->node->in;
    const size_t row = in.width * pass->count, len = signs_channel_len(in, pass->count);
    float *dx = pass->dx_total != NULL ? pass->dx_total : pass->dx[0];

    for (size_t i = patch.channels.first; i < patch.channels.end; i++) {
        tiles_best()->gate(dx + i * in.height * row, pass->x_signs + i * len,
                           (struct range){patch.rows.first * row, patch.rows.end * row});
    }
}

static void compute_gated_patch(const void *arg, struct patch patch)
{
    const struct phase *p = arg;
    const size_t cols = p->unfolds ? GATED_UNFOLDED_COLS : GATED_COLS;
    const size_t band = size_max(cols / (p->c.axis[1].outputs * p->pass->count), 1);
    struct patch block = patch;

    for (size_t y = patch.rows.first; y < patch.rows.end; y += band) {
        block.rows = (struct range){y, size_min(y + band, patch.rows.end)};
        for (size_t i = patch.channels.first; i < patch.channels.end; i += GATED_CHANNELS) {
            block.channels = (struct range){i, size_min(i + GATED_CHANNELS, patch.channels.end)};
            compute_patch(p, block);
            gate(p->pass, block);
        }
    }
}

static void clear_channels(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t plane = (size_t)pass->node->in.height * pass->node->in.width * pass->count;

    memset(pass->dx[0] + part.first * plane, 0, (part.end - part.first) * plane * sizeof(float));
}

void conv_input_gradient(const struct op_pass *pass, const float *dy)
{
    const struct node *node = pass->node;
    const struct nn_layer *l = &node->layer;
    struct phase p = {.pass = pass,
                      .c = {.image = image_of_dy(node, pass->count),
                            .in = l->units / l->groups,
                            .out = node->in.channels / l->groups,
                            .rows_first = true,
                            .skips_padding = correlation_skips_padding(node, pass->count),
                            .rounds = rounded_applies(node)},
                      .unfolds = unfolds(node, pass->count)};

    if (p.unfolds)
        p.c.image = image_in_place(p.c.image);
    image_load(&p.c.image, pass, dy, pass->scratch);
    p.c.weights = p.flipped = pass->scratch + p.c.image.floats;
    p.result = node_has_stride(node) ? p.flipped + flipped_floats(node) : pass->dx[0];
    if (l->stride[0] > l->kernel[0] || l->stride[1] > l->kernel[1]) /* some phases have no taps */
        split(pass, node->in.channels, shape_size(node->in) * pass->count * COST_OF_VALUE,
              clear_channels, pass);
    for (p.pixel[0] = 0; p.pixel[0] < size_min(l->stride[0], node->in.height); p.pixel[0]++) {
        for (p.pixel[1] = 0; p.pixel[1] < size_min(l->stride[1], node->in.width); p.pixel[1]++) {
            p.c.axis[0] = axis_of(l, 0, node->in.height, p.pixel[0]);
            p.c.axis[1] = axis_of(l, 1, node->in.width, p.pixel[1]);
            if (p.c.axis[0].taps == 0 || p.c.axis[1].taps == 0)
                continue;
            const size_t weights =
                (size_t)node->in.channels * p.c.in * p.c.axis[0].taps * p.c.axis[1].taps;

            split(pass, node->in.channels, weights * COST_OF_VALUE, flip_channels, &p);
            correlation_split(&p.c, pass, 1, pass->x_signs ? compute_gated_patch : compute_patch,
                              &p);
        }
    }
}
