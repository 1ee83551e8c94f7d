/* SPDX-License-Identifier: MIT */
/* The loops of `struct transforms`, compiled once for each instruction set. */
#include "transforms.h"

#include "points.h"
#include "tiles.h"

enum {
    GROUP_COLUMNS = 64, /* that go through a channel together */
    STAGED_CHANNELS = 16,
    STAGED_SAMPLES = 16,
    FEW_LINES = 3,                    /* of LANES rows, whose sums stay in registers */
    ROW_MASK = (1 << PATCH_SIDE) - 1, /* of the pixels in a row of a patch */
    CHANNELS_AHEAD = 2                /* for prefetching */
};

/* The address may lie outside of any array. */
INLINE void prefetch_at(const float *base, size_t offset)
{
    prefetch((uintptr_t)base + offset * sizeof *base);
}

/* ---------- columns in an image ---------- */

/* Consecutive samples of one tile. */
struct run {
    size_t at; /* of pixel (0, 0) in a channel; wraps around if that is in the padding */
    size_t count;
    size_t window; /* of a pooled tile: the pixel at which its first window starts */
    uint64_t mask; /* the pixels that exist, as in patch_mask */
};

/* The columns of a vector. */
struct runs {
    size_t count;
    struct run list[VEC];
};

/* The run of up to `most` columns from `column` on: of input patches, or else of output tiles. */
static struct run run_at(const struct tile_transform *job, size_t column, size_t most, bool input)
{
    const size_t count = job->tiling.count, across = div_ceil(job->tiling.outputs[1], TILE_SIDE);
    const size_t tile[2] = {column / count / across, column / count % across};
    struct range inside[2];
    size_t origin[2], window = 0;

    for (int k = 0; k < 2; k++) {
        inside[k] = tile_outputs(job->tiling.outputs[k], tile[k]);
        origin[k] = tile[k] * TILE_SIDE - inside[k].first;
        if (input) {
            origin[k] -= job->pad[k];
            inside[k].first = (ptrdiff_t)origin[k] < 0 ? -origin[k] : 0;
            inside[k].end = size_min(job->size[k] - origin[k], PATCH_SIDE);
        } else if (job->pools) {
            window = window * TILE_SIDE + inside[k].first;
            origin[k] = tile[k] * TILE_SIDE / 2;
            inside[k] = (struct range){0, (inside[k].end - inside[k].first) / 2};
        }
    }
    return (struct run){(origin[0] * job->size[1] + origin[1]) * count + column % count,
                        size_min(most, count - column % count), window,
                        patch_mask(inside[0], inside[1])};
}

/* Describes the group of columns that starts at `first`.  Returns its number of vectors. */
static size_t find_runs(const struct tile_transform *job, size_t first, bool input,
                        struct runs vectors[GROUP_COLUMNS / VEC])
{
    const size_t count = size_min(job->columns.end - first, GROUP_COLUMNS);

    for (size_t j = 0; j < count; j += VEC) {
        struct runs *runs = &vectors[j / VEC];

        runs->count = 0;
        for (size_t lane = 0; lane < vec_count(count, j); lane += runs->list[runs->count++].count)
            runs->list[runs->count] =
                run_at(job, first + j + lane, vec_count(count, j) - lane, input);
    }
    return div_ceil(count, VEC);
}

/* Strides of an image. */
struct strides {
    size_t pixel, row, plane;
};

static struct strides strides_of(const struct tile_transform *job)
{
    const size_t count = job->tiling.count;

    return (struct strides){count, job->size[1] * count, job->size[0] * job->size[1] * count};
}

INLINE bool has_pixel(const struct run *run, size_t i, size_t j)
{
    return (run->mask >> (i * PATCH_SIDE + j) & 1) != 0;
}

/* A vector is read and written in place if it is one run, or with AVX-512 two equal runs.  Others
 * go through a copy. */
INLINE bool is_whole(const struct runs *runs)
{
    return runs->list[0].count == VEC;
}

INLINE bool is_halved(const struct runs *runs)
{
    return VEC == 16 && runs->count == 2 && runs->list[0].count == VEC / 2 &&
           runs->list[1].count == VEC / 2;
}

/* ---------- input ---------- */

INLINE vec load_pixel(const float *x, const struct run *runs, struct strides s, size_t i, size_t j,
                      bool halved)
{
    const size_t offset = i * s.row + j * s.pixel;

#if defined(__AVX512F__)
    if (halved) {
        __m256 half[2] = {{0}, {0}};

        UNROLL
        for (size_t h = 0; h < 2; h++) {
            if (has_pixel(&runs[h], i, j))
                half[h] = _mm256_loadu_ps(x + (runs[h].at + offset));
            if (j % 2 == 1 && (h == 1 || j < TILE_SIDE))
                prefetch_at(x, runs[h].at + offset + CHANNELS_AHEAD * s.plane);
        }
        return _mm512_insertf32x8(_mm512_castps256_ps512(half[0]), half[1], 1);
    }
#endif
    (void)halved;
    if (!has_pixel(runs, i, j))
        return vec_all(0.0f);
    prefetch_at(x, runs->at + offset + CHANNELS_AHEAD * s.plane);
    return vec_load(x + (runs->at + offset));
}

INLINE void transform_patch(const float *x, const struct run *runs, struct strides s, float *to,
                            size_t point, bool halved)
{
    vec half[PATCH_SIDE][PATCH_SIDE], line[PATCH_SIDE];

    for (size_t j = 0; j < PATCH_SIDE; j++) {
        UNROLL
        for (size_t i = 0; i < PATCH_SIDE; i++)
            line[i] = load_pixel(x, runs, s, i, j, halved);
        input_to_points(line, &half[0][j], PATCH_SIDE);
    }
    UNROLL
    for (size_t i = 0; i < PATCH_SIDE; i++) {
        input_to_points(half[i], line, 1);
        to = store_points(to, point, line);
    }
}

/* Masked moves cost far more than plain ones, which the few floats of a lone image can use. */
INLINE void copy_floats(float *to, const float *from, size_t count)
{
    if (__builtin_constant_p(count))
        memcpy(to, from, count * sizeof *to);
    else
        vec_store_first(to, vec_load_first(from, count), count);
}

INLINE void gather_run(const float *x, const struct run *run, struct strides s, float *to,
                       size_t count)
{
    const struct run own = *run;

    for (size_t i = 0; i < PATCH_SIDE; i++) {
        const size_t at = own.at + i * s.row;
        const bool is_inside = (own.mask >> i * PATCH_SIDE & ROW_MASK) == ROW_MASK;

        UNROLL
        for (size_t j = 0; j < PATCH_SIDE; j++) {
            if (is_inside || has_pixel(&own, i, j))
                copy_floats(to + (i * PATCH_SIDE + j) * VEC, x + (at + j * s.pixel), count);
        }
    }
}

static void gather_patch(const float *x, const struct runs *runs, struct strides s, float *to)
{
    UNROLL
    for (size_t i = 0; i < POINTS; i++)
        vec_store(to + i * VEC, vec_all(0.0f));
    for (const struct run *run = runs->list; run < runs->list + runs->count; to += run++->count) {
        if (run->count == 1)
            gather_run(x, run, s, to, 1);
        else if (run->count == 2)
            gather_run(x, run, s, to, 2);
        else
            gather_run(x, run, s, to, run->count);
    }
}

static void input_vector(const float *x, const struct runs *runs, const struct strides *strides,
                         float *to, size_t point)
{
    _Alignas(64) float staged[POINTS * VEC];
    struct run run[2] = {runs->list[0]};
    struct strides s = *strides;

    if (is_halved(runs)) {
        run[1] = runs->list[1];
        transform_patch(x, run, s, to, point, true);
        return;
    }
    if (!is_whole(runs)) {
        gather_patch(x, runs, s, staged);
        x = staged;
        run[0] = (struct run){.count = VEC, .mask = UINT64_MAX};
        s = (struct strides){VEC, PATCH_SIDE * VEC, 0};
    }
    transform_patch(x, run, s, to, point, false);
}

static void input(const struct tile_transform *job)
{
    const struct strides s = strides_of(job);
    struct runs vectors[GROUP_COLUMNS / VEC];

    for (size_t first = job->columns.first; first < job->columns.end; first += GROUP_COLUMNS) {
        const size_t count = find_runs(job, first, true, vectors);
        float *to = job->to + (first - job->columns.first);

        for (size_t c = 0; c < job->channels; c++, to += job->row) {
            for (size_t v = 0; v < count; v++)
                input_vector(job->from + c * s.plane, &vectors[v], &s, to + v * VEC, job->point);
        }
    }
}

/* ---------- output ---------- */

INLINE void store_run(float *y, const struct run *run, struct strides s, const float *tile,
                      size_t count, bool adds)
{
    UNROLL
    for (size_t k = 0; k < TILE_SIDE * TILE_SIDE; k++) {
        const size_t i = k / TILE_SIDE, j = k % TILE_SIDE;

        if (!has_pixel(run, i, j))
            continue;
        const float *from = tile + k * VEC;
        float *to = y + (run->at + i * s.row + j * s.pixel);

        if (__builtin_constant_p(count) && count <= 2 && !adds) {
            copy_floats(to, from, count);
            continue;
        }
        prefetch_at(to, CHANNELS_AHEAD * s.plane);
#if defined(__AVX512F__)
        if (__builtin_constant_p(count) && count == VEC / 2) {
            __m256 half = _mm256_loadu_ps(from);

            if (adds)
                half += _mm256_loadu_ps(to);
            _mm256_storeu_ps(to, half);
            continue;
        }
#endif
        if (count == VEC) {
            vec_store(to, adds ? vec_load(from) + vec_load(to) : vec_load(from));
            continue;
        }
        const vec part = vec_load_first(from, count);

        vec_store_first(to, adds ? part + vec_load_first(to, count) : part, count);
    }
}

/* As `pool` in tiles.c: the first of the largest wins, and a NaN is the largest. */
static void store_pooled(const struct tile_transform *job, size_t channel, const struct run *run,
                         struct strides s, const float *tile)
{
    UNROLL
    for (size_t k = 0; k < 4; k++) {
        if (!has_pixel(run, k / 2, k % 2))
            continue;
        const float *window = tile + (run->window + k / 2 * 2 * TILE_SIDE + k % 2 * 2) * VEC;
        const size_t at = channel * s.plane + run->at + k / 2 * s.row + k % 2 * s.pixel;
        vec best = vec_load_first(window, run->count), place = vec_all(0.0f);

        UNROLL
        for (size_t i = 1; i < 4; i++) {
            const vec value =
                vec_load_first(window + (i / 2 * TILE_SIDE + i % 2) * VEC, run->count);
            /* NOLINTNEXTLINE(misc-redundant-expression): true for a NaN */
            const vec_mask higher = (value > best) | (value != value);

            best = vec_select(higher, value, best);
            place = vec_select(higher, vec_all((float)i), place);
        }
        prefetch_at(job->to, at + CHANNELS_AHEAD * s.plane);
        if (run->count == 1)
            copy_floats(job->to + at, (const float *)&best, 1);
        else if (run->count == 2)
            copy_floats(job->to + at, (const float *)&best, 2);
        else
            vec_store_first(job->to + at, best, run->count);
        if (job->place != NULL) {
            prefetch_at(job->place, at + CHANNELS_AHEAD * s.plane);
            vec_store_first(job->place + at, place, run->count);
        }
    }
}

static void store_tile(const struct tile_transform *job, size_t channel, const struct runs *runs,
                       const float *tile)
{
    const struct strides s = strides_of(job);
    const bool adds = job->adds;
    float *y = job->to + channel * s.plane;

    for (size_t r = 0; r < runs->count; tile += runs->list[r++].count) {
        const struct run run = runs->list[r];

        if (job->pools)
            store_pooled(job, channel, &run, s, tile);
        else if (run.count == VEC)
            store_run(y, &run, s, tile, VEC, adds);
        else if (VEC == 16 && run.count == VEC / 2)
            store_run(y, &run, s, tile, VEC / 2, adds);
        else if (run.count == 1 && !adds)
            store_run(y, &run, s, tile, 1, false);
        else if (run.count == 2 && !adds)
            store_run(y, &run, s, tile, 2, false);
        else
            store_run(y, &run, s, tile, run.count, adds);
    }
}

static void transform_tile(const float *from, size_t point, const float *bias, vec *tile)
{
    vec half[TILE_SIDE][PATCH_SIDE], line[PATCH_SIDE];

    UNROLL
    for (size_t i = 0; i < PATCH_SIDE; i++) {
        from = load_points(from, point, line);
        points_to_output(line, &half[0][i], PATCH_SIDE);
    }
    UNROLL
    for (size_t j = 0; j < TILE_SIDE; j++)
        points_to_output(half[j], tile + j, TILE_SIDE);
    if (bias != NULL) {
        const vec shift = vec_all(*bias);

        UNROLL
        for (size_t i = 0; i < TILE_SIDE * TILE_SIDE; i++)
            tile[i] += shift;
    }
}

static void output(const struct tile_transform *job)
{
    struct runs vectors[GROUP_COLUMNS / VEC];
    vec tile[TILE_SIDE * TILE_SIDE];

    for (size_t first = job->columns.first; first < job->columns.end; first += GROUP_COLUMNS) {
        const size_t count = find_runs(job, first, false, vectors);
        const float *from = job->from + (first - job->columns.first);

        for (size_t c = 0; c < job->channels; c++, from += job->row) {
            for (size_t v = 0; v < count; v++) {
                transform_tile(from + v * VEC, job->point, job->bias ? job->bias + c : NULL, tile);
                store_tile(job, c, &vectors[v], (const float *)tile);
            }
        }
    }
}

/* ---------- gradient by the output ---------- */

/* Transposes a run to (TILE_SIDE, TILE_SIDE, samples, LANES channels). */
static void stage_tile(const float *dy, const struct run *run, struct strides s, size_t channels,
                       float *to)
{
    const size_t pixel = run->count * LANES;

    for (size_t i = 0; i < TILE_SIDE; i++) {
        for (size_t j = 0, pixels; j < TILE_SIDE; j += pixels, to += pixels * pixel) {
            pixels = 1;
            if (!has_pixel(run, i, j)) {
                memset(to, 0, pixel * sizeof *to);
                continue;
            }
            while (run->count == s.pixel && has_pixel(run, i, j + pixels))
                pixels++;
            FOR_ISA(tiles).transpose(&(struct copy){to, LANES,
                                                    dy + (run->at + i * s.row + j * s.pixel),
                                                    s.plane, channels, pixels * run->count});
        }
    }
}

static void transform_gradient(const float *from, size_t pixel, float *to, size_t point)
{
    vec half[PATCH_SIDE][TILE_SIDE], line[PATCH_SIDE];

    UNROLL
    for (size_t j = 0; j < TILE_SIDE; j++) {
        UNROLL
        for (size_t i = 0; i < TILE_SIDE; i++)
            line[i] = vec_load(from + (i * TILE_SIDE + j) * pixel);
        output_to_points(line, &half[0][j], TILE_SIDE);
    }
    UNROLL
    for (size_t i = 0; i < PATCH_SIDE; i++) {
        output_to_points(half[i], line, 1);
        to = store_points(to, point, line);
    }
}

/* Prefetches a channel of a run. */
INLINE void prefetch_tile(const float *dy, size_t at, struct strides s)
{
    UNROLL
    for (size_t k = 0; k < TILE_SIDE * TILE_SIDE; k++) {
        const size_t i = k / TILE_SIDE, j = k % TILE_SIDE;

        if (s.pixel >= LANES || j % 2 == 0)
            prefetch_at(dy, at + i * s.row + j * s.pixel);
    }
}

static void output_gradient(const struct tile_transform *job)
{
    _Alignas(64) float staged[TILE_SIDE * TILE_SIDE * STAGED_SAMPLES * LANES] = {0};
    const struct strides s = strides_of(job);
    struct run run;

    for (size_t column = job->columns.first; column < job->columns.end; column += run.count) {
        run = run_at(job, column, size_min(job->columns.end - column, STAGED_SAMPLES), false);
        for (size_t c = 0; c < job->channels; c += LANES) {
            float *to = job->to + (column - job->columns.first) * job->row + c;
            /* The next channels, or else the first of the next run. */
            const size_t next =
                c + LANES < job->channels
                    ? run.at + (c + LANES) * s.plane
                    : run_at(job, size_min(column + run.count, job->columns.end - 1), 1, false).at;

            stage_tile(job->from + c * s.plane, &run, s, size_min(job->channels - c, LANES),
                       staged);
            for (size_t n = 0; n < run.count; n++, to += job->row) {
                for (size_t k = n; k < LANES; k += run.count)
                    prefetch_tile(job->from, next + k * s.plane, s);
                for (size_t v = 0; v < LANES; v += VEC)
                    transform_gradient(staged + n * LANES + v, run.count * LANES, to + v,
                                       job->point);
            }
        }
    }
}

/* ---------- kernels ---------- */

/* The taps are `tap` floats apart. */
static void transform_kernel(const float *from, ptrdiff_t tap, float *to, size_t point)
{
    vec half[PATCH_SIDE][3], line[PATCH_SIDE];

    UNROLL
    for (size_t j = 0; j < 3; j++) {
        UNROLL
        for (size_t i = 0; i < 3; i++)
            line[i] = vec_load(from + (ptrdiff_t)(3 * i + j) * tap);
        kernel_to_points(line, &half[0][j], 3);
    }
    UNROLL
    for (size_t i = 0; i < PATCH_SIDE; i++) {
        kernel_to_points(half[i], line, 1);
        to = store_points(to, point, line);
    }
}

/* Prefetches one unit's weights of the block that follows the block at (unit, channel). */
INLINE void prefetch_weights(const struct kernel_transform *job, const float *weights, size_t unit,
                             size_t channel)
{
    const size_t next = channel + STAGED_CHANNELS < job->channels
                            ? unit * job->unit + (channel + STAGED_CHANNELS) * KERNEL_TAPS
                            : (unit + LANES) * job->unit;

    UNROLL
    for (size_t line = 0; line < STAGED_CHANNELS * KERNEL_TAPS / LANES; line++)
        prefetch_at(weights, next + line * LANES);
}

static void kernel(const struct kernel_transform *job)
{
    _Alignas(64) float staged[STAGED_CHANNELS * KERNEL_TAPS * LANES] = {0};
    const float *first_tap = staged + (job->flips ? (KERNEL_TAPS - 1) * LANES : 0);

    for (size_t k = 0; k < job->units; k += LANES) {
        for (size_t c = 0; c < job->channels; c += STAGED_CHANNELS) {
            const size_t channels = size_min(job->channels - c, STAGED_CHANNELS);

            FOR_ISA(tiles).transpose(
                &(struct copy){staged, LANES, job->from + k * job->unit + c * KERNEL_TAPS,
                               job->unit, size_min(job->units - k, LANES), channels * KERNEL_TAPS});
            for (size_t i = 0; i < channels; i++) {
                prefetch_weights(job, job->from, k + i, c);
                for (size_t v = 0; v < LANES; v += VEC)
                    transform_kernel(first_tap + i * KERNEL_TAPS * LANES + v,
                                     job->flips ? -LANES : LANES,
                                     job->to + (c + i) * job->row + k + v, job->point);
            }
        }
    }
}

/* The taps are written LANES floats apart. */
static void restore_kernel(const float *from, size_t point, vec *to)
{
    vec half[3][PATCH_SIDE], line[PATCH_SIDE];

    UNROLL
    for (size_t i = 0; i < PATCH_SIDE; i++) {
        from = load_points(from, point, line);
        points_to_kernel(line, &half[0][i], PATCH_SIDE);
    }
    UNROLL
    for (size_t j = 0; j < 3; j++)
        points_to_kernel(half[j], to + j * PARTS, 3 * PARTS);
}

static void kernel_gradient(const struct kernel_transform *job)
{
    vec staged[STAGED_CHANNELS * KERNEL_TAPS * PARTS];

    for (size_t k = 0; k < job->units; k += LANES) {
        for (size_t c = 0; c < job->channels; c += STAGED_CHANNELS) {
            const size_t channels = size_min(job->channels - c, STAGED_CHANNELS);

            for (size_t i = 0; i < channels; i++) {
                prefetch_weights(job, job->to, k + i, c);
                for (size_t v = 0; v < PARTS; v++)
                    restore_kernel(job->from + (c + i) * job->row + k + v * VEC, job->point,
                                   staged + i * KERNEL_TAPS * PARTS + v);
            }
            FOR_ISA(tiles).transpose(&(struct copy){
                job->to + k * job->unit + c * KERNEL_TAPS, job->unit, (const float *)staged, LANES,
                channels * KERNEL_TAPS, size_min(job->units - k, LANES)});
        }
    }
}

/* ---------- products of few columns ---------- */

INLINE void multiply_lines(const struct rows *job, size_t first, size_t lines, size_t cols)
{
    _Alignas(64) float staged[FEW_COLUMNS][FEW_LINES * LANES] = {{0}};
    const size_t rows = size_min(job->rows - first, lines * LANES), vectors = lines * PARTS;
    float *y = job->y + first * job->y_row;
    vec sum[FEW_COLUMNS][FEW_LINES * PARTS];

    for (size_t i = 0; job->resumes && i < rows * cols; i++)
        staged[i % cols][i / cols] = y[i / cols * job->y_row + i % cols];
    UNROLL
    for (size_t k = 0; k < cols * vectors; k++)
        sum[k / vectors][k % vectors] = vec_load(staged[k / vectors] + k % vectors * VEC);
    for (size_t t = 0; t < job->terms; t++) {
        const float *a = job->a + t * job->a_term + first, *x = job->x + t * job->x_row;

        UNROLL
        for (size_t k = 0; k < cols * vectors; k++)
            sum[k % cols][k / cols] = vec_fma(vec_load(a + k / cols * VEC), vec_all(x[k % cols]),
                                              sum[k % cols][k / cols]);
    }
    UNROLL
    for (size_t k = 0; k < cols * vectors; k++)
        vec_store(staged[k / vectors] + k % vectors * VEC, sum[k / vectors][k % vectors]);
    for (size_t i = 0; i < rows; i++) {
        UNROLL
        for (size_t j = 0; j < cols; j++)
            y[i * job->y_row + j] = staged[j][i];
    }
}

static void few_columns(const struct rows *job)
{
    for (size_t first = 0, lines; first < job->rows; first += lines * LANES) {
        lines = div_ceil(job->rows - first, LANES) >= FEW_LINES ? FEW_LINES : 1;
        if (lines > 1 && job->cols > 1)
            multiply_lines(job, first, FEW_LINES, FEW_COLUMNS);
        else if (lines > 1)
            multiply_lines(job, first, FEW_LINES, 1);
        else if (job->cols > 1)
            multiply_lines(job, first, 1, FEW_COLUMNS);
        else
            multiply_lines(job, first, 1, 1);
    }
}

const struct transforms FOR_ISA(transforms) = {.input = input,
                                               .output = output,
                                               .kernel = kernel,
                                               .few_columns = few_columns,
                                               .output_gradient = output_gradient,
                                               .kernel_gradient = kernel_gradient};
