/* SPDX-License-Identifier: MIT */
/* Pools on their own; a plain max pool behind a convolution is done there. */
#include "split.h"

#include <math.h>
#include <string.h>

/* One value of a window: where the samples of output and input begin, and its place there. */
typedef void tap_fn(const struct op_pass *pass, size_t output, size_t input, uint32_t place);

static inline void walk_window(const struct op_pass *pass, size_t channel, size_t row, size_t col,
                               tap_fn *tap)
{
    const struct nn_shape in = pass->node->in, out = pass->node->out;
    const struct nn_layer *l = &pass->node->layer;
    const size_t output = ((channel * out.height + row) * out.width + col) * pass->count;
    /* What is above or left of the image is a very large number. */
    const size_t top = row * l->stride[0] - l->pad[0], left = col * l->stride[1] - l->pad[1];

    for (size_t y = top; y != top + l->kernel[0]; y++) {
        for (size_t x = left; x != left + l->kernel[1]; x++) {
            if (y < in.height && x < in.width)
                tap(pass, output, ((channel * in.height + y) * in.width + x) * pass->count,
                    (uint32_t)((y - top) * l->kernel[1] + x - left));
        }
    }
}

static inline void walk(const struct op_pass *pass, size_t channel, tap_fn *tap)
{
    for (size_t row = 0; row < pass->node->out.height; row++) {
        for (size_t col = 0; col < pass->node->out.width; col++)
            walk_window(pass, channel, row, col, tap);
    }
}

static size_t plane_floats(const struct op_pass *pass, struct nn_shape shape)
{
    return (size_t)shape.height * shape.width * pass->count;
}

static inline void walk_back(const struct op_pass *pass, struct part part, tap_fn *tap)
{
    const size_t plane = plane_floats(pass, pass->node->in);

    for (size_t c = part.first; pass->dx[0] != NULL && c < part.end; c++) {
        memset(pass->dx[0] + c * plane, 0, plane * sizeof *pass->dx[0]);
        walk(pass, c, tap);
    }
}

static void split_channels(const struct op_pass *pass, split_fn *fn)
{
    const struct nn_shape in = pass->node->in;

    split(pass, in.channels, shape_size(in) * pass->count * COST_OF_VALUE, fn, pass);
}

/* ---------- max ---------- */

/* Which value of its window each output is. */
static size_t max_keep(const struct node *node, const struct tail *tail, size_t count)
{
    (void)tail;
    return shape_size(node->out) * count;
}

/* The first of equals stays; a NaN beats all. */
static void take_larger(const struct op_pass *pass, size_t output, size_t input, uint32_t place)
{
    uint32_t *places = (uint32_t *)pass->keep + output;

    for (size_t i = 0; i < pass->count; i++) {
        const float x = pass->x[0][input + i], best = pass->y[output + i];
        const bool takes = (x > best) | (x != x);

        pass->y[output + i] = takes ? x : best;
        places[i] = takes ? place : places[i];
    }
}

static void max_channels(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t plane = plane_floats(pass, pass->node->out);

    for (size_t c = part.first; c < part.end; c++) {
        for (size_t i = c * plane; i < (c + 1) * plane; i++)
            pass->y[i] = -INFINITY;
        memset(pass->keep + c * plane, 0, plane * sizeof *pass->keep);
        walk(pass, c, take_larger);
    }
}

static void max_forward(const struct op_pass *pass)
{
    split_channels(pass, max_channels);
}

static void give_back(const struct op_pass *pass, size_t output, size_t input, uint32_t place)
{
    const uint32_t *places = (const uint32_t *)pass->keep + output;
    const float *dy = pass->dy + output;
    float *dx = pass->dx[0] + input;

    for (size_t i = 0; i < pass->count; i++) {
        const float gradient = dy[i];

        dx[i] += places[i] == place ? gradient : 0.0f;
    }
}

static void max_channels_back(const void *arg, struct part part)
{
    walk_back(arg, part, give_back);
}

static bool max_backward(const struct op_pass *pass)
{
    split_channels(pass, max_channels_back);
    return true;
}

const struct op op_max_pool = {.keep = max_keep, .forward = max_forward, .backward = max_backward};

/* ---------- mean ---------- */

static float share(const struct op_pass *pass)
{
    const uint32_t *kernel = pass->node->layer.kernel;

    return (float)(1.0 / ((double)kernel[0] * kernel[1]));
}

static void add_share(const struct op_pass *pass, size_t output, size_t input, uint32_t place)
{
    const float part = share(pass);

    (void)place;
    for (size_t i = 0; i < pass->count; i++)
        pass->y[output + i] += part * pass->x[0][input + i];
}

static void avg_channels(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t plane = plane_floats(pass, pass->node->out);

    for (size_t c = part.first; c < part.end; c++) {
        memset(pass->y + c * plane, 0, plane * sizeof *pass->y);
        walk(pass, c, add_share);
    }
}

static void avg_forward(const struct op_pass *pass)
{
    split_channels(pass, avg_channels);
}

static void share_back(const struct op_pass *pass, size_t output, size_t input, uint32_t place)
{
    const float part = share(pass);

    (void)place;
    for (size_t i = 0; i < pass->count; i++)
        pass->dx[0][input + i] += part * pass->dy[output + i];
}

static void avg_channels_back(const void *arg, struct part part)
{
    walk_back(arg, part, share_back);
}

static bool avg_backward(const struct op_pass *pass)
{
    split_channels(pass, avg_channels_back);
    return true;
}

/* A global pool has a window as large as the image. */
const struct op op_avg_pool = {.forward = avg_forward, .backward = avg_backward};
