/* SPDX-License-Identifier: MIT */
/* The loops of `struct norms`. */
#include "norms.h"

#include "columns.h"
#include "tiles.h"

/* ---------- sums along rows ---------- */

/* Up to a vector of floats of a row. */
struct piece {
    size_t row, col, len;
};

/* Adds the terms of a piece to two sums.  What lies beyond its length must add 0. */
typedef void piece_fn(const void *job, struct piece piece, vec *first, vec *second);

/* Leaves LANES / PARTS partial sums in each of the two vectors. */
INLINE void sum_row(const void *job, struct piece row, piece_fn *fn, vec *first, vec *second)
{
    vec firsts[PARTS] = {{0}}, seconds[PARTS] = {{0}};
    size_t col = 0;

    for (; col + LANES <= row.len; col += LANES) {
        UNROLL
        for (size_t p = 0; p < PARTS; p++)
            fn(job, (struct piece){row.row, col + p * VEC, VEC}, &firsts[p], &seconds[p]);
    }
    if (col < row.len) {
        UNROLL
        for (size_t p = 0; p < PARTS; p++, col += VEC)
            fn(job, (struct piece){row.row, col, vec_count(row.len, col)}, &firsts[p], &seconds[p]);
    }
    *first = parts_sum(firsts);
    *second = parts_sum(seconds);
}

/* Two sums of each row.  `second` may be NULL. */
HOT void sum_rows_by(const void *job, size_t rows, size_t len, piece_fn *fn, float *first,
                     float *second)
{
    vec firsts[VEC] = {{0}}, seconds[VEC] = {{0}};

    for (size_t top = 0; top < rows; top += VEC) {
        const size_t count = vec_count(rows, top);

        for (size_t i = 0; i < count; i++)
            sum_row(job, (struct piece){top + i, 0, len}, fn, &firsts[i], &seconds[i]);
        vec_store_part(first + top, vec_sums(firsts), count);
        if (second != NULL)
            vec_store_part(second + top, vec_sums(seconds), count);
    }
}

/* ---------- over the leaf ---------- */

struct centered {
    struct channels channels;
    const float *mean, *dy;
};

INLINE vec load_piece(const float *matrix, size_t cols, struct piece piece)
{
    return vec_load_part(matrix + piece.row * cols + piece.col, piece.len);
}

INLINE vec distance_of(const struct centered *job, struct piece piece)
{
    const struct channels c = job->channels;
    const vec distance = load_piece(c.x, c.len, piece) - job->mean[piece.row];

    /* The next channels. */
    prefetch((uintptr_t)c.x + ((piece.row + c.count) * c.len + piece.col) * sizeof(float));
    return vec_select(vec_places() < (int32_t)piece.len, distance, vec_all(0.0f));
}

HOT void add_squares(const void *job, struct piece piece, vec *sum, vec *unused)
{
    const vec distance = distance_of(job, piece);

    (void)unused;
    *sum = vec_fma(distance, distance, *sum);
}

static void statistics(struct channels channels, float *mean, float *variance)
{
    const struct centered job = {.channels = channels, .mean = mean};

    sum_rows(mean, channels.x, channels.count, channels.len);
    for (size_t c = 0; c < channels.count; c++)
        mean[c] /= (float)channels.len;
    sum_rows_by(&job, channels.count, channels.len, add_squares, variance, NULL);
    for (size_t c = 0; c < channels.count; c++)
        variance[c] /= (float)channels.len;
}

static void inverse_deviations(float *inverse, const float *variance, size_t count)
{
    for (size_t c = 0; c < count; c++)
        inverse[c] = inverse_deviation((double)variance[c]);
}

HOT void add_gradients(const void *arg, struct piece piece, vec *sum, vec *moment)
{
    const struct centered *job = arg;
    const vec dy = load_piece(job->dy, job->channels.len, piece);

    *sum += dy;
    *moment = vec_fma(dy, distance_of(job, piece), *moment);
}

static void gradient_sums(struct channels channels, const float *mean, const float *dy, float *sum,
                          float *moment)
{
    sum_rows_by(&(struct centered){channels, mean, dy}, channels.count, channels.len, add_gradients,
                sum, moment);
}

/* The numbers of a map, and the factor of dy. */
struct factors {
    vec mean, scale, shift, by_dy;
};

/* Writes map(x), or with dy, its difference from the scaled dy. */
INLINE void map_part(float *to, const float *x, const float *dy, struct factors f, size_t len)
{
    const vec mapped = (vec_load_part(x, len) - f.mean) * f.scale + f.shift;

    vec_store_part(to, dy == NULL ? mapped : vec_load_part(dy, len) * f.by_dy - mapped, len);
}

INLINE void map_channels(float *to, const float *dy, const float *by_dy, struct channels channels,
                         struct maps maps)
{
    for (size_t c = 0; c < channels.count; c++) {
        const struct factors f = {vec_all(maps.mean[c]), vec_all(maps.scale[c]),
                                  vec_all(maps.shift[c]), vec_all(dy == NULL ? 0.0f : by_dy[c])};
        const size_t end = (c + 1) * channels.len;
        size_t at = c * channels.len;

        for (; at + VEC <= end; at += VEC)
            map_part(to + at, channels.x + at, dy == NULL ? NULL : dy + at, f, VEC);
        if (at < end)
            map_part(to + at, channels.x + at, dy == NULL ? NULL : dy + at, f, end - at);
    }
}

static void normalize(float *y, struct channels channels, struct maps maps)
{
    if (channels.len > 1) {
        map_channels(y, NULL, NULL, channels, maps);
        return;
    }
    for (size_t c = 0; c < channels.count; c++)
        y[c] = (channels.x[c] - maps.mean[c]) * maps.scale[c] + maps.shift[c];
}

static void normalize_backward(float *dx, const float *dy, const float *scale,
                               struct channels channels, struct maps maps)
{
    assert(dy != NULL);
    map_channels(dx, dy, scale, channels, maps);
}

/* ---------- over a sample ---------- */

HOT void each_value(const struct layer_norm *job, strip_fn *fn)
{
    const struct layer_norm copy = *job; /* which no store can change */

    each_strip((struct columns){{0, copy.values}, copy.count, copy.count}, fn, &copy);
}

HOT void add_shares(const void *arg, struct strip s)
{
    const struct layer_norm *job = arg;
    struct total mean = total_load(s, job->mean);

    EACH_ROW (s)
        total_add(s, &mean, strip_load(s, job->x, row) / (float)job->values);
    total_store(s, job->mean, mean);
}

/* The sums wait in the place of the inverse deviations. */
HOT void add_distances(const void *arg, struct strip s)
{
    const struct layer_norm *job = arg;
    const vec mean = strip_of_samples(s, job->mean);
    struct total squares = total_load(s, job->inverse);

    EACH_ROW (s) {
        const vec distance = strip_load(s, job->x, row) - mean;

        total_add(s, &squares, distance * distance);
    }
    total_store(s, job->inverse, squares);
}

HOT void write_y(const void *arg, struct strip s)
{
    const struct layer_norm *job = arg;
    const vec mean = strip_of_samples(s, job->mean), inverse = strip_of_samples(s, job->inverse);

    EACH_ROW (s) {
        const vec normal = (strip_load(s, job->x, row) - mean) * inverse;
        const vec shift = job->bias == NULL ? vec_all(0.0f) : strip_of_rows(s, job->bias, row);

        strip_store(s, job->y, row, normal * strip_of_rows(s, job->weight, row) + shift);
    }
}

static void sum_in_order(const struct layer_norm *job)
{
    memset(job->mean, 0, job->count * sizeof *job->mean);
    memset(job->inverse, 0, job->count * sizeof *job->inverse);
    each_value(job, add_shares);
    each_value(job, add_distances);
}

HOT void add_values(const void *arg, struct strip s)
{
    const struct layer_norm *job = arg;
    struct total sums = total_load(s, job->mean);

    EACH_ROW (s)
        total_add(s, &sums, strip_load(s, job->x, row));
    total_store(s, job->mean, sums);
}

static void sum_in_parts(const struct layer_norm *job)
{
    const size_t count = job->count;
    const struct layer_norm wide = {
        .x = job->x, .mean = job->sums, .inverse = job->sums + LANES * count};

    memset(job->sums, 0, 2 * LANES * count * sizeof *job->sums);
    each_wide_strip(job->values, count, add_values, &wide);
    wide_sum(wide.mean, count);
    for (size_t i = 0; i < count; i++)
        wide.mean[i] /= (float)job->values;
    wide_repeat(wide.mean, count);
    each_wide_strip(job->values, count, add_distances, &wide);
    wide_sum(wide.inverse, count);
    memcpy(job->mean, wide.mean, count * sizeof *job->mean);
    memcpy(job->inverse, wide.inverse, count * sizeof *job->inverse);
}

static void layer_forward(const struct layer_norm *job)
{
    if (job->has_partial_sums)
        sum_in_parts(job);
    else
        sum_in_order(job);
    for (size_t i = 0; i < job->count; i++)
        job->inverse[i] = inverse_deviation((double)job->inverse[i] / (double)job->values);
    each_value(job, write_y);
}

HOT void add_slopes(const void *arg, struct strip s)
{
    const struct layer_norm *job = arg;
    const vec mean = strip_of_samples(s, job->mean), inverse = strip_of_samples(s, job->inverse);
    struct total sum = total_load(s, job->sums), moment = total_load(s, job->sums + job->count);

    EACH_ROW (s) {
        const vec normal = (strip_load(s, job->x, row) - mean) * inverse;
        const vec g = strip_load(s, job->dy, row) * strip_of_rows(s, job->weight, row);
        const vec share = g / (float)job->values;

        total_add(s, &sum, share);
        total_add(s, &moment, share * normal);
    }
    total_store(s, job->sums, sum);
    total_store(s, job->sums + job->count, moment);
}

/* dx = (g - mean g - normal mean (g normal)) / deviation, with g = dy weight. */
HOT void write_dx(const void *arg, struct strip s)
{
    const struct layer_norm *job = arg;
    const vec mean = strip_of_samples(s, job->mean), inverse = strip_of_samples(s, job->inverse);
    const vec sum = strip_of_samples(s, job->sums);
    const vec moment = strip_of_samples(s, job->sums + job->count);

    EACH_ROW (s) {
        const vec normal = (strip_load(s, job->x, row) - mean) * inverse;
        const vec g = strip_load(s, job->dy, row) * strip_of_rows(s, job->weight, row);

        strip_store(s, job->dx, row, inverse * (g - sum - normal * moment));
    }
}

HOT void add_parameter_gradients(const void *arg, struct piece piece, vec *weight, vec *bias)
{
    const struct layer_norm *job = arg;
    const vec mean = vec_load_part(job->mean + piece.col, piece.len);
    const vec inverse = vec_load_part(job->inverse + piece.col, piece.len);
    const vec dy = load_piece(job->dy, job->count, piece);

    *weight = vec_fma(dy, (load_piece(job->x, job->count, piece) - mean) * inverse, *weight);
    *bias += dy;
}

/* Each sum has one term.  It starts from 0, which changes a -0. */
static void write_lone_gradients(const struct layer_norm job)
{
    const float mean = *job.mean, inverse = *job.inverse;

    for (size_t j = 0; j < job.values; j++)
        job.weight_gradient[j] = job.dy[j] * ((job.x[j] - mean) * inverse) + 0.0f;
    for (size_t j = 0; job.bias_gradient != NULL && j < job.values; j++)
        job.bias_gradient[j] = job.dy[j] + 0.0f;
}

static void layer_backward(const struct layer_norm *given)
{
    const struct layer_norm job = *given;

    if (job.dx != NULL) {
        memset(job.sums, 0, 2 * job.count * sizeof *job.sums);
        each_value(&job, add_slopes);
        each_value(&job, write_dx);
    }
    if (job.weight_gradient == NULL)
        return;
    if (job.count == 1)
        write_lone_gradients(job);
    else
        sum_rows_by(&job, job.values, job.count, add_parameter_gradients, job.weight_gradient,
                    job.bias_gradient);
}

const struct norms FOR_ISA(norms) = {.statistics = statistics,
                                     .inverse_deviations = inverse_deviations,
                                     .gradient_sums = gradient_sums,
                                     .normalize = normalize,
                                     .normalize_backward = normalize_backward,
                                     .layer_forward = layer_forward,
                                     .layer_backward = layer_backward};
