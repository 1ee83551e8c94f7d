/* SPDX-License-Identifier: MIT */
/* Pools on their own; a plain max pool behind a convolution is done there. */
#include "../kernels/lanes.h"
#include "split.h"

#include <math.h>
#include <string.h>

/* The part of a window that is inside the image. */
struct window {
    size_t output, input; /* where the samples of the output and of the first tap begin */
    size_t rows, cols;
    size_t row, col;       /* strides of the input */
    int32_t place, places; /* the first tap's number in the whole window; taps in a row of that */
};

/* Does `count` samples, at most VEC. */
typedef void window_fn(const struct op_pass *pass, const struct window *w, size_t count);

/* In coordinates that count the padding. */
HOT struct range clip(const struct nn_layer *l, int axis, size_t output, size_t size)
{
    const size_t first = output * l->stride[axis];

    return (struct range){size_max(first, l->pad[axis]),
                          size_min(first + l->kernel[axis], size + l->pad[axis])};
}

/* The loops over the usual window are unrolled. */
HOT void run_vector(const struct op_pass *pass, struct window w, window_fn *fn)
{
    if (w.rows == 3 && w.cols == 3 && w.places == 3 && w.place == 0)
        fn(pass, &(struct window){w.output, w.input, 3, 3, w.row, w.col, 0, 3}, VEC);
    else
        fn(pass, &w, VEC);
}

HOT void walk(const struct op_pass *pass, size_t channel, window_fn *fn)
{
    const struct nn_shape in = pass->node->in, out = pass->node->out;
    const struct nn_layer *l = &pass->node->layer;
    const size_t count = pass->count;
    struct window w = {.row = in.width * count, .col = count, .places = (int32_t)l->kernel[1]};

    for (size_t i = 0; i < out.height; i++) {
        const struct range y = clip(l, 0, i, in.height);

        w.rows = y.end - y.first;
        for (size_t j = 0; j < out.width; j++) {
            const struct range x = clip(l, 1, j, in.width);
            size_t left = count;

            w.cols = x.end - x.first;
            w.output = ((channel * out.height + i) * out.width + j) * count;
            w.input =
                (channel * in.height + y.first - l->pad[0]) * w.row + (x.first - l->pad[1]) * count;
            w.place =
                (int32_t)((y.first - i * l->stride[0]) * l->kernel[1] + x.first - j * l->stride[1]);
            for (; left >= VEC; left -= VEC, w.output += VEC, w.input += VEC)
                run_vector(pass, w, fn);
            if (left > 0)
                fn(pass, &w, left);
        }
    }
}

HOT void walk_back(const struct op_pass *pass, struct part part, window_fn *fn)
{
    const size_t plane = (size_t)pass->node->in.height * pass->node->in.width * pass->count;

    for (size_t c = part.first; pass->dx[0] != NULL && c < part.end; c++) {
        memset(pass->dx[0] + c * plane, 0, plane * sizeof *pass->dx[0]);
        walk(pass, c, fn);
    }
}

HOT void add_to(float *to, vec value, size_t count)
{
    vec_store_first(to, vec_load_first(to, count) + value, count);
}

static void split_channels(const struct op_pass *pass, split_fn *fn)
{
    const struct nn_shape in = pass->node->in;

    split(pass, in.channels, shape_size(in) * pass->count * COST_OF_VALUE, fn, pass);
}

/* ---------- max ---------- */

/* Which value of its window each output is.  A float counts all 2^24 that there can be. */
static size_t max_keep(const struct node *node, const struct tail *tail, size_t count)
{
    (void)tail;
    return shape_size(node->out) * count;
}

/* The first of equals stays; a NaN beats all. */
static inline void take_largest(const struct op_pass *pass, const struct window *w, size_t count)
{
    vec best = vec_all(-INFINITY), chosen = vec_all(0.0f), first = vec_all((float)w->place);

    for (size_t i = 0; i < w->rows; i++, first += (float)w->places) {
        const float *x = pass->x[0] + w->input + i * w->row;
        vec place = first;

        for (size_t j = 0; j < w->cols; j++, place += 1.0f) {
            const vec value = vec_load_first(x + j * w->col, count);
            /* NOLINTNEXTLINE(misc-redundant-expression): true for a NaN */
            const vec_mask takes = (value > best) | (value != value);

            best = vec_select(takes, value, best);
            chosen = vec_select(takes, place, chosen);
        }
    }
    vec_store_first(pass->y + w->output, best, count);
    vec_store_first(pass->keep + w->output, chosen, count);
}

static void max_channels(const void *arg, struct part part)
{
    for (size_t c = part.first; c < part.end; c++)
        walk(arg, c, take_largest);
}

static void max_forward(const struct op_pass *pass)
{
    split_channels(pass, max_channels);
}

static inline void give_back(const struct op_pass *pass, const struct window *w, size_t count)
{
    const vec dy = vec_load_first(pass->dy + w->output, count);
    const vec chosen = vec_load_first(pass->keep + w->output, count);
    vec first = vec_all((float)w->place);

    for (size_t i = 0; i < w->rows; i++, first += (float)w->places) {
        float *dx = pass->dx[0] + w->input + i * w->row;
        vec place = first;

        for (size_t j = 0; j < w->cols; j++, place += 1.0f)
            add_to(dx + j * w->col, vec_select(place == chosen, dy, vec_all(0.0f)), count);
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

static inline void add_shares(const struct op_pass *pass, const struct window *w, size_t count)
{
    const float *x = pass->x[0] + w->input, part = share(pass);
    vec sum = vec_all(0.0f);

    for (size_t i = 0; i < w->rows; i++) {
        for (size_t j = 0; j < w->cols; j++)
            sum += part * vec_load_first(x + i * w->row + j * w->col, count);
    }
    vec_store_first(pass->y + w->output, sum, count);
}

static void avg_channels(const void *arg, struct part part)
{
    for (size_t c = part.first; c < part.end; c++)
        walk(arg, c, add_shares);
}

static void avg_forward(const struct op_pass *pass)
{
    split_channels(pass, avg_channels);
}

static inline void share_back(const struct op_pass *pass, const struct window *w, size_t count)
{
    const vec part = share(pass) * vec_load_first(pass->dy + w->output, count);

    for (size_t i = 0; i < w->rows; i++) {
        for (size_t j = 0; j < w->cols; j++)
            add_to(pass->dx[0] + w->input + i * w->row + j * w->col, part, count);
    }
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
