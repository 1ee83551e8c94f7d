/* SPDX-License-Identifier: MIT */
/* Pools on their own; a plain max pool behind a convolution is done there. */
#include "op.h"

#include <math.h>
#include <string.h>

/* One value of a window: where the samples of output and input begin, and its place there. */
typedef void tap_fn(const struct op_pass *pass, size_t output, size_t input, uint32_t place);

static void walk(const struct op_pass *pass, tap_fn *tap)
{
    const struct nn_shape in = pass->node->in, out = pass->node->out;
    const struct nn_layer *l = &pass->node->layer;

    for (size_t o = 0; o < shape_size(out); o++) {
        /* What is above or left of the image is a very large number. */
        const size_t top = o / out.width % out.height * l->stride[0] - l->pad[0];
        const size_t left = o % out.width * l->stride[1] - l->pad[1];
        const size_t plane = o / out.width / out.height * in.height * in.width;

        for (size_t y = top; y != top + l->kernel[0]; y++) {
            for (size_t x = left; x != left + l->kernel[1]; x++) {
                if (y < in.height && x < in.width)
                    tap(pass, o * pass->count, (plane + y * in.width + x) * pass->count,
                        (uint32_t)((y - top) * l->kernel[1] + x - left));
            }
        }
    }
}

static bool walk_back(const struct op_pass *pass, tap_fn *tap)
{
    if (pass->dx[0] == NULL)
        return true;
    memset(pass->dx[0], 0, shape_size(pass->node->in) * pass->count * sizeof *pass->dx[0]);
    walk(pass, tap);
    return true;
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

static void max_forward(const struct op_pass *pass)
{
    const size_t count = shape_size(pass->node->out) * pass->count;

    for (size_t i = 0; i < count; i++)
        pass->y[i] = -INFINITY;
    memset(pass->keep, 0, count * sizeof *pass->keep);
    walk(pass, take_larger);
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

static bool max_backward(const struct op_pass *pass)
{
    return walk_back(pass, give_back);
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

static void avg_forward(const struct op_pass *pass)
{
    memset(pass->y, 0, shape_size(pass->node->out) * pass->count * sizeof *pass->y);
    walk(pass, add_share);
}

static void share_back(const struct op_pass *pass, size_t output, size_t input, uint32_t place)
{
    const float part = share(pass);

    (void)place;
    for (size_t i = 0; i < pass->count; i++)
        pass->dx[0][input + i] += part * pass->dy[output + i];
}

static bool avg_backward(const struct op_pass *pass)
{
    return walk_back(pass, share_back);
}

/* A global pool has a window as large as the image. */
const struct op op_avg_pool = {.forward = avg_forward, .backward = avg_backward};
