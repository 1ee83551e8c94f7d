/* SPDX-License-Identifier: MIT */
/* The loops of `struct pools`. */
#include "pools.h"

#include "../../base/sizes.h"
#include "lanes.h"

#include <math.h>

/* The part of a window that is inside the image. */
struct window {
    size_t output, input; /* where the samples of the output and of the first tap begin */
    size_t rows, cols;
    size_t row, col;       /* strides of the input */
    int32_t place, places; /* the first tap's number in the whole window; taps in a row of that */
    float share;           /* of each tap in a mean */
    bool tiles;            /* every input is in exactly one window */
};

/* Does `count` samples, at most VEC. */
typedef void window_fn(const struct pooling *job, struct window w, size_t count);

/* In coordinates that count the padding. */
INLINE struct range clip(const struct nn_layer *l, int axis, size_t output, size_t size)
{
    const size_t first = output * l->stride[axis];

    return (struct range){size_max(first, l->pad[axis]),
                          size_min(first + l->kernel[axis], size + l->pad[axis])};
}

/* Does `windows` of one shape, whose inputs are `step` floats apart. */
HOT void run_windows(const struct pooling *job, struct window w, size_t windows, size_t step,
                     window_fn *fn)
{
    for (size_t i = 0; i < windows; i++, w.input += step, w.output += job->count) {
        struct window part = w;
        size_t left = job->count;

        for (; left >= VEC; left -= VEC, part.output += VEC, part.input += VEC)
            fn(job, part, VEC);
        if (left == VEC / 2)
            fn(job, part, VEC / 2);
        else if (left > 0)
            fn(job, part, left);
    }
}

INLINE bool is_square(struct window w, size_t side)
{
    return w.rows == side && w.cols == side && (size_t)w.places == side;
}

INLINE struct window as_square(struct window w, size_t side)
{
    return (struct window){w.output, w.input, side,          side,    w.row,
                           w.col,    0,       (int32_t)side, w.share, w.tiles};
}

HOT void walk_row(const struct pooling *job, const struct nn_layer *l, struct window row,
                  window_fn *fn)
{
    const size_t count = job->count, step = l->stride[1] * count;

    for (size_t j = 0, windows; j < job->out.width; j += windows) {
        const struct range x = clip(l, 1, j, job->in.width);
        struct window w = row;

        w.cols = x.end - x.first;
        w.output += j * count;
        w.input += (x.first - l->pad[1]) * count;
        w.place += (int32_t)(x.first - j * l->stride[1]);
        /* From the first window of full width on, all have it that end within the image. */
        windows =
            w.cols < l->kernel[1] ? 1 : (job->in.width + l->pad[1] - x.end) / l->stride[1] + 1;
        /* The loops over the usual windows are unrolled. */
        if (is_square(w, 3) && w.place == 0)
            run_windows(job, as_square(w, 3), windows, step, fn);
        else if (is_square(w, 2) && w.place == 0)
            run_windows(job, as_square(w, 2), windows, step, fn);
        else
            run_windows(job, w, windows, step, fn);
    }
}

INLINE bool tiles_axis(const struct nn_layer *l, int axis, size_t size)
{
    const bool abuts = l->stride[axis] == l->kernel[axis] || l->kernel[axis] == size;

    return abuts && l->pad[axis] == 0 && size % l->kernel[axis] == 0;
}

HOT void walk(const struct pooling *given, window_fn *fn, bool is_backward)
{
    const struct pooling job = *given;
    const struct nn_layer *l = job.layer;
    struct window w = {.row = job.in.width * job.count,
                       .col = job.count,
                       .places = (int32_t)l->kernel[1],
                       .share = (float)(1.0 / ((double)l->kernel[0] * l->kernel[1])),
                       .tiles = tiles_axis(l, 0, job.in.height) && tiles_axis(l, 1, job.in.width)};

    for (size_t c = 0; c < job.in.channels; c++) {
        const size_t top = c * job.in.height;

        if (is_backward && !w.tiles)
            memset(job.to + top * w.row, 0, job.in.height * w.row * sizeof *job.to);
        for (size_t i = 0; i < job.out.height; i++) {
            const struct range y = clip(l, 0, i, job.in.height);

            w.rows = y.end - y.first;
            w.output = (c * job.out.height + i) * job.out.width * job.count;
            w.input = (top + y.first - l->pad[0]) * w.row;
            w.place = (int32_t)((y.first - i * l->stride[0]) * l->kernel[1]);
            walk_row(&job, l, w, fn);
        }
    }
}

INLINE void add_to(float *to, vec value, size_t count, bool is_first)
{
    vec_store_part(to, (is_first ? vec_all(0.0f) : vec_load_part(to, count)) + value, count);
}

/* The first of equals stays; a NaN beats all. */
INLINE void find_largest(const struct pooling *job, struct window w, size_t count, bool chooses)
{
    vec best = vec_all(-INFINITY), chosen = vec_all(0.0f), first = vec_all((float)w.place);

    for (size_t i = 0; i < w.rows; i++, first += (float)w.places) {
        const float *x = job->from + w.input + i * w.row;
        vec place = first;

        for (size_t j = 0; j < w.cols; j++, place += 1.0f) {
            const vec value = vec_load_part(x + j * w.col, count);

            chosen = vec_select_larger(value, best, place, chosen);
            best = vec_select_larger(value, best, value, best);
        }
    }
    vec_store_part(job->to + w.output, best, count);
    if (chooses)
        vec_store_part(job->chosen + w.output, chosen, count);
}

HOT void take_largest(const struct pooling *job, struct window w, size_t count)
{
    find_largest(job, w, count, false);
}

HOT void choose_largest(const struct pooling *job, struct window w, size_t count)
{
    find_largest(job, w, count, true);
}

HOT void give_back(const struct pooling *job, struct window w, size_t count)
{
    const vec dy = vec_load_part(job->from + w.output, count);
    const vec chosen = vec_load_part(job->chosen + w.output, count);
    vec first = vec_all((float)w.place);

    for (size_t i = 0; i < w.rows; i++, first += (float)w.places) {
        float *dx = job->to + w.input + i * w.row;
        vec place = first;

        for (size_t j = 0; j < w.cols; j++, place += 1.0f)
            add_to(dx + j * w.col, vec_select(place == chosen, dy, vec_all(0.0f)), count, w.tiles);
    }
}

HOT void add_shares(const struct pooling *job, struct window w, size_t count)
{
    const float *x = job->from + w.input;
    vec sum = vec_all(0.0f);

    for (size_t i = 0; i < w.rows; i++) {
        for (size_t j = 0; j < w.cols; j++)
            sum += w.share * vec_load_part(x + i * w.row + j * w.col, count);
    }
    vec_store_part(job->to + w.output, sum, count);
}

HOT void share_back(const struct pooling *job, struct window w, size_t count)
{
    const vec part = w.share * vec_load_part(job->from + w.output, count);

    for (size_t i = 0; i < w.rows; i++) {
        for (size_t j = 0; j < w.cols; j++)
            add_to(job->to + w.input + i * w.row + j * w.col, part, count, w.tiles);
    }
}

/* ---------- a global pool of less than a vector of samples ---------- */

enum { GLOBAL_WAYS = 8 }; /* channels side by side, whose additions do not wait for each other */

INLINE void add_channels(const struct pooling *job, size_t first, size_t ways, size_t count)
{
    const size_t pixels = (size_t)job->in.height * job->in.width, len = pixels * count;
    const float share = (float)(1.0 / (double)pixels), *x = job->from + first * len;
    vec sums[GLOBAL_WAYS] = {{0}};

    for (size_t at = 0; at < len; at += count) {
        UNROLL
        for (size_t k = 0; k < ways; k++)
            sums[k] += share * vec_load_part(x + k * len + at, count);
    }
    UNROLL
    for (size_t k = 0; k < ways; k++)
        vec_store_part(job->to + (first + k) * count, sums[k], count);
}

INLINE void add_all_channels(const struct pooling *job, size_t count)
{
    size_t c = 0;

    for (; c + GLOBAL_WAYS <= job->in.channels; c += GLOBAL_WAYS)
        add_channels(job, c, GLOBAL_WAYS, count);
    for (; c < job->in.channels; c++)
        add_channels(job, c, 1, count);
}

/* Fills each channel with a vector that repeats the samples' shares. */
static void fill_channels(const struct pooling *job)
{
    const size_t count = job->count, pixels = (size_t)job->in.height * job->in.width;
    const size_t len = pixels * count, step = VEC - VEC % count;
    const float share = (float)(1.0 / (double)pixels);
    int32_t samples[VEC];

    for (size_t i = 0; i < VEC; i++)
        samples[i] = (int32_t)(i % count);
    for (size_t c = 0; c < job->in.channels; c++) {
        /* As in add_to, the sum with 0 changes a -0. */
        const vec part = 0.0f + share * vec_gather(job->from + c * count, samples, count);
        float *dx = job->to + c * len;
        size_t at = 0;

        for (; at + VEC <= len; at += step)
            vec_store(dx + at, part);
        vec_store_first(dx + at, part, len - at);
    }
}

static bool is_narrow_and_global(const struct pooling *job)
{
    return job->layer->kind == NN_GLOBAL_POOL && job->count < VEC;
}

static void forward(const struct pooling *job)
{
    if (is_narrow_and_global(job) && job->count == VEC / 2)
        add_all_channels(job, VEC / 2);
    else if (is_narrow_and_global(job))
        add_all_channels(job, job->count);
    else if (job->layer->kind != NN_MAX_POOL)
        walk(job, add_shares, false);
    else if (job->chosen == NULL)
        walk(job, take_largest, false);
    else
        walk(job, choose_largest, false);
}

static void backward(const struct pooling *job)
{
    if (is_narrow_and_global(job))
        fill_channels(job);
    else if (job->layer->kind == NN_MAX_POOL)
        walk(job, give_back, true);
    else
        walk(job, share_back, true);
}

const struct pools FOR_ISA(pools) = {.forward = forward, .backward = backward};
