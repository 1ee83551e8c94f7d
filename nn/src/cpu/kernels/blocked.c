/* SPDX-License-Identifier: MIT */
/*
 * The loops of `struct blocked`, compiled once for each instruction set.
 *
 * DESIGN: a product keeps the sums of PIXELS pixels by WIDE vectors of channels in registers.  Each
 * pixel has a pointer of its own, so a tile may span rows and samples, and strides need no code.
 * The terms go by in stretches whose weights stay in the cache for all pixels.  Between stretches
 * the sums wait in memory, which changes no bit.
 */
#include "blocked.h"

#include "points.h"

#include <math.h>

#if defined(__AVX512F__)
enum { PIXELS = 7, BLOCKS = 4 };
#elif defined(__AVX2__) || defined(__aarch64__)
enum { PIXELS = 6, BLOCKS = 1 };
#else
enum { PIXELS = 1, BLOCKS = 1 };
#endif

enum {
    WIDE = BLOCKS * PARTS,
    PIXELS_MAX = 7,
    STRETCH_FLOATS = 6 << 10, /* of weights: three quarters of a small first-level cache */
    STRETCH_TERMS = 256
};

static_assert(STRETCH_FLOATS * 3 / 2 <= PREFETCHED_FLOATS, "the pace is rounded up");

static_assert((int)BLOCK == (int)LANES, "a block is PARTS vectors");
static_assert((int)BLOCKS <= (int)PANEL_BLOCKS_MAX, "callers size their sums by the maximum");

/* ---------- finish ---------- */

/* A NaN and -0 stay what they are. */
INLINE vec rectify(vec value)
{
#if defined(__AVX512F__)
    return _mm512_max_ps(vec_all(0.0f), value);
#elif defined(__AVX2__)
    return _mm256_max_ps(vec_all(0.0f), value);
#else
    return vec_select(value < 0.0f, vec_all(0.0f), value);
#endif
}

/* Finishes `count` pixels of vector v, counted across the blocks. */
HOT void finish_pixels(const struct finish *finish, size_t v, const struct spot *spots, vec *values,
                       size_t count)
{
    const size_t block = v / PARTS, lane = v % PARTS * VEC;
    float *y = finish->y + block * finish->y_block + lane;

    if (finish->norm != NULL) {
        const float *norm = finish->norm + block * NORM_FLOATS + lane;
        const vec mean = vec_load(norm), scale = vec_load(norm + BLOCK);
        const vec shift = vec_load(norm + 2 * BLOCK);

        UNROLL
        for (size_t i = 0; i < count; i++)
            values[i] = (values[i] - mean) * scale + shift;
    }
    if (finish->rectifies) {
        UNROLL
        for (size_t i = 0; i < count; i++)
            values[i] = rectify(values[i]);
    }
    if (finish->shortcut != NULL) {
        const float *shortcut = finish->shortcut + block * finish->shortcut_block + lane;

        UNROLL
        for (size_t i = 0; i < count; i++)
            values[i] += vec_load(shortcut + spots[i].shortcut);
    }
    if (finish->rectifies_sum) {
        UNROLL
        for (size_t i = 0; i < count; i++)
            values[i] = rectify(values[i]);
    }
    UNROLL
    for (size_t i = 0; i < count; i++)
        vec_store(y + spots[i].y, values[i]);
}

/* ---------- product ---------- */

/* Some pixels and one stretch of terms. */
struct tile {
    const struct spot *spots;
    const float *x, *weights;
    const size_t *at;
    size_t terms;
    const float *start; /* of the sums, with `start_pixel` from one pixel to the next */
    size_t start_pixel;
    float *sums;
    uintptr_t ahead, pace; /* the address to prefetch, which may lie outside of any array */
};

/* Known at compile time. */
struct shape {
    size_t pixels, wide;
};

/* The largest tile of AVX-512 leaves no register for its last vector of weights. */
INLINE vec fma_from_memory(vec factor, const float *weight, vec sum)
{
#if defined(__AVX512F__)
    __asm__("vfmadd231ps %2, %1, %0"
            : "+v"(sum)
            : "v"(factor), "m"(*(const vec_unaligned *)weight));
    return sum;
#else
    return vec_fma(factor, vec_load(weight), sum);
#endif
}

/* For each term.  A tile of one vector has no time for them, and few weights. */
INLINE size_t prefetches(size_t wide)
{
    return PARTS == 1 ? wide / 2 : 1;
}

INLINE void add_term(vec sum[WIDE][PIXELS], const float *const x[PIXELS], size_t at,
                     const float *weights, struct shape shape)
{
    const size_t held = shape.pixels * shape.wide == 28 ? shape.wide - 1 : shape.wide;
    vec weight[WIDE];

    UNROLL
    for (size_t v = 0; v < held; v++)
        weight[v] = vec_load(weights + v * VEC);
    UNROLL
    for (size_t i = 0; i < shape.pixels; i++) {
        const vec factor = vec_all(x[i][at]);

        UNROLL
        for (size_t v = 0; v < shape.wide; v++) {
            sum[v][i] = v < held ? vec_fma(factor, weight[v], sum[v][i])
                                 : fma_from_memory(factor, weights + v * VEC, sum[v][i]);
        }
    }
}

INLINE void add_terms(struct tile *tile, vec sum[WIDE][PIXELS], struct shape shape)
{
    const float *x[PIXELS], *weights = tile->weights;
    const size_t *at = tile->at, *end = at + tile->terms;
    const uintptr_t pace = tile->pace;
    uintptr_t ahead = tile->ahead;

    UNROLL
    for (size_t i = 0; i < shape.pixels; i++) {
        x[i] = tile->x + tile->spots[i].x;
        OPAQUE(x[i]);
    }
    do {
        UNROLL
        for (size_t k = 0; k < prefetches(shape.wide); k++, ahead += pace)
            __builtin_prefetch((const void *)ahead, 0, 2); /* NOLINT(performance-no-int-to-ptr) */
        add_term(sum, x, *at, weights, shape);
        weights += shape.wide * VEC;
    } while (++at < end);
    tile->ahead = ahead;
}

INLINE void run_tile(struct tile *tile, struct shape shape)
{
    const float *start = tile->start;
    vec sum[WIDE][PIXELS];

    UNROLL
    for (size_t i = 0; i < shape.pixels; i++, start += tile->start_pixel) {
        UNROLL
        for (size_t v = 0; v < shape.wide; v++)
            sum[v][i] = vec_load(start + v * VEC);
    }
    add_terms(tile, sum, shape);
    OPAQUE(tile); /* what follows occupies no register during the loop */
    float *sums = tile->sums;

    UNROLL
    for (size_t i = 0; i < shape.pixels; i++) {
        UNROLL
        for (size_t v = 0; v < shape.wide; v++)
            vec_store(sums + (i * shape.wide + v) * VEC, sum[v][i]);
    }
}

typedef void tile_fn(struct tile *tile);

#define TILE(blocks, pixels)                                                                       \
    static void tile_##blocks##_##pixels(struct tile *tile)                                        \
    {                                                                                              \
        if ((blocks) <= BLOCKS && (pixels) <= PIXELS)                                              \
            run_tile(tile, (struct shape){pixels, (size_t)(blocks)*PARTS});                        \
    }
#define TILES_OF(blocks)                                                                           \
    TILE(blocks, 1)                                                                                \
    TILE(blocks, 2)                                                                                \
    TILE(blocks, 3)                                                                                \
    TILE(blocks, 4)                                                                                \
    TILE(blocks, 5)                                                                                \
    TILE(blocks, 6)                                                                                \
    TILE(blocks, 7)                                                                                \
    static tile_fn *const tiles_##blocks[PIXELS_MAX] = {                                           \
        tile_##blocks##_1, tile_##blocks##_2, tile_##blocks##_3, tile_##blocks##_4,                \
        tile_##blocks##_5, tile_##blocks##_6, tile_##blocks##_7}

TILES_OF(1);
TILES_OF(2);
TILES_OF(3);
TILES_OF(4);

static tile_fn *const *const tiles_by_blocks[PANEL_BLOCKS_MAX] = {tiles_1, tiles_2, tiles_3,
                                                                  tiles_4};

/* Finishing a tile before its sums are stored would make the compiler spill them in the loop. */
INLINE void finish_sums(const struct panel_product *job, const struct spot *spots,
                        const float *sums, size_t count)
{
    const struct finish finish = *job->finish;
    const size_t wide = job->blocks * PARTS;
    vec values[PIXELS];

    for (size_t v = 0; v < wide; v++) {
        UNROLL
        for (size_t i = 0; i < count; i++)
            values[i] = vec_load(sums + (i * wide + v) * VEC);
        finish_pixels(&finish, v, spots, values, count);
    }
}

static void finish_tile(const struct panel_product *job, const struct tile *tile, size_t pixels)
{
    if (pixels == PIXELS) {
        finish_sums(job, tile->spots, tile->sums, PIXELS);
        return;
    }
    for (size_t i = 0; i < pixels; i++)
        finish_sums(job, tile->spots + i, tile->sums + i * job->blocks * BLOCK, 1);
}

static void product(const struct panel_product *job)
{
    static const _Alignas(64) float zeros[BLOCKS * BLOCK];
    const size_t width = job->blocks * BLOCK, tiles = div_ceil(job->pixels, PIXELS);
    /* The tiles are of equal size, except that the first `larger` have one more pixel. */
    const size_t pixels = job->pixels / tiles, larger = job->pixels % tiles;
    const size_t longest = size_min(STRETCH_FLOATS / width, STRETCH_TERMS);
    const size_t stretch = div_ceil(job->terms, div_ceil(job->terms, longest));
    /* Together, the tiles of one stretch prefetch the weights of the next. */
    const size_t steps = tiles * size_max(prefetches(job->blocks * PARTS), 1);
    struct tile tile = {.x = job->x, .pace = div_ceil(width * sizeof(float), steps)};

    for (size_t t = 0; t < job->terms; t += stretch) {
        tile.terms = size_min(job->terms - t, stretch);
        tile.at = job->at + t;
        tile.weights = job->weights + t * width;
        tile.ahead = (uintptr_t)(tile.weights + tile.terms * width);
        tile.start = job->start == NULL ? zeros : job->start;
        tile.start_pixel = t == 0 ? 0 : width;
        tile.spots = job->spots;
        tile.sums = job->sums;
        for (size_t i = 0; i < tiles; i++) {
            const size_t count = pixels + (i < larger);

            if (t > 0)
                tile.start = tile.sums;
            tiles_by_blocks[job->blocks - 1][count - 1](&tile);
            if (job->finish != NULL && t + tile.terms == job->terms)
                finish_tile(job, &tile, count);
            tile.spots += count;
            if (job->finish == NULL || stretch < job->terms)
                tile.sums += count * width;
        }
    }
}

/* ---------- windows ---------- */

enum { WINDOWS_AT_ONCE = 8 }; /* each is a chain of operations that wait for each other */

INLINE vec take_tap(const struct windows *job, vec so_far, vec value, size_t weight,
                    enum window_kind kind)
{
    if (kind == WINDOW_MEAN)
        return so_far + job->share * value;
    if (kind == WINDOW_WEIGHTED)
        return vec_fma(vec_load(job->weights + weight), value, so_far);
    /* NOLINTNEXTLINE(misc-redundant-expression): true for a NaN */
    return vec_select((value > so_far) | (value != value), value, so_far);
}

/* Does vector v of `count` windows from `first` on, and returns `count`. */
HOT size_t run_windows(const struct windows *job, size_t first, size_t count, size_t v,
                       enum window_kind kind)
{
    const float *x = job->x + first * job->x_window + v * VEC;
    vec result[WINDOWS_AT_ONCE], start = vec_all(kind == WINDOW_MAX ? -INFINITY : 0.0f);
    struct spot spots[WINDOWS_AT_ONCE];
    size_t weight = v * VEC;

    if (kind == WINDOW_WEIGHTED)
        start = vec_load(job->start + v * VEC);
    UNROLL
    for (size_t k = 0; k < count; k++) {
        result[k] = start;
        spots[k] = (struct spot){.shortcut = job->first.shortcut + (first + k) * BLOCK,
                                 .y = job->first.y + (first + k) * BLOCK};
    }
    for (size_t i = 0; i < job->rows; i++) {
        for (size_t j = 0; j < job->cols; j++, weight += BLOCK) {
            const float *tap = x + i * job->x_row + j * BLOCK;

            UNROLL
            for (size_t k = 0; k < count; k++)
                result[k] =
                    take_tap(job, result[k], vec_load(tap + k * job->x_window), weight, kind);
        }
    }
    finish_pixels(job->finish, v, spots, result, count);
    return count;
}

/* Does as many windows as suit the rest of the row, and returns their number.  Many networks have
 * rows of 7, 14 or 28. */
INLINE size_t run_next_windows(const struct windows *job, size_t first, size_t v,
                               enum window_kind kind)
{
    const size_t left = job->count - first;

    if (kind == WINDOW_WEIGHTED && left % 7 == 0)
        return run_windows(job, first, 7, v, kind);
    if (kind == WINDOW_WEIGHTED && left >= WINDOWS_AT_ONCE)
        return run_windows(job, first, WINDOWS_AT_ONCE, v, kind);
    if (left >= 4)
        return run_windows(job, first, 4, v, kind);
    return run_windows(job, first, 1, v, kind);
}

INLINE void run_lines(struct windows job, enum window_kind kind)
{
    const struct finish finish = *job.finish;

    job.finish = &finish;
    for (size_t line = 0; line < job.lines; line++) {
        for (size_t v = 0; v < PARTS; v++) {
            for (size_t first = 0; first < job.count;)
                first += run_next_windows(&job, first, v, kind);
        }
        job.x += job.line.x;
        job.first.shortcut += job.line.shortcut;
        job.first.y += job.line.y;
    }
}

static void windows(const struct windows *job)
{
    switch (job->kind) {
    case WINDOW_MAX:
        run_lines(*job, WINDOW_MAX);
        break;
    case WINDOW_MEAN:
        run_lines(*job, WINDOW_MEAN);
        break;
    case WINDOW_WEIGHTED:
        run_lines(*job, WINDOW_WEIGHTED);
        break;
    }
}

/* ---------- Winograd's tiles ---------- */

INLINE bool has(struct range range, size_t idx)
{
    return range.first <= idx && idx < range.end;
}

INLINE void patch_to_points(const struct blocked_tile *job, const float *x, float *to,
                            bool is_whole)
{
    vec half[PATCH_SIDE][PATCH_SIDE], line[PATCH_SIDE];

    for (size_t j = 0; j < PATCH_SIDE; j++) {
        UNROLL
        for (size_t i = 0; i < PATCH_SIDE; i++) {
            const bool exists = is_whole || (has(job->inside[0], i) && has(job->inside[1], j));

            line[i] =
                exists ? vec_load(x + (job->origin.x + i * job->row.x + j * BLOCK)) : vec_all(0.0f);
        }
        input_to_points(line, &half[0][j], PATCH_SIDE);
    }
    for (size_t i = 0; i < PATCH_SIDE; i++) {
        input_to_points(half[i], line, 1);
        to = store_points(to, job->point, line);
    }
}

static void tile_input(const struct blocked_tile *tile)
{
    const struct blocked_tile job = *tile;
    const bool is_whole = job.inside[0].end - job.inside[0].first == PATCH_SIDE &&
                          job.inside[1].end - job.inside[1].first == PATCH_SIDE;

    for (size_t v = 0; v < job.blocks * PARTS; v++) {
        const float *x = job.x + v / PARTS * job.x_block + v % PARTS * VEC;
        float *points = job.points + v / PARTS * job.block + v % PARTS * VEC;

        if (is_whole)
            patch_to_points(&job, x, points, true);
        else
            patch_to_points(&job, x, points, false);
    }
}

#if defined(__AVX2__) && !defined(__AVX512F__)
enum { HELD_TILES = 2 }; /* whose sums for one row of points stay in registers */
#else
enum { HELD_TILES = FEW_TILES };
#endif

enum {
    FEW_POINT = FEW_TILES * BLOCK, /* from one point to the next */
    KERNEL_FLOATS = KERNEL_TAPS * BLOCK,
    /* Each kernel is read this often, and each time prefetches two pieces of a later one. */
    KERNEL_READS = PATCH_SIDE * PARTS * (FEW_TILES / HELD_TILES),
    KERNEL_PACE = KERNEL_FLOATS * sizeof(float) / KERNEL_READS / 2
};

/* Adds up to a block of channels to row i of the points.  The compiler drops the operations that
 * only other rows need. */
HOT void add_channels(struct few_tiles job, size_t i, size_t tiles, uintptr_t ahead)
{
    const float *x = job.x + i * PATCH_SIDE * FEW_POINT, *kernel = job.kernels;
    float *sums = job.sums + i * PATCH_SIDE * FEW_POINT;
    vec sum[PATCH_SIDE][HELD_TILES], line[PATCH_SIDE], half[3];

    UNROLL
    for (size_t j = 0; j < PATCH_SIDE; j++) {
        UNROLL
        for (size_t t = 0; t < tiles; t++)
            sum[j][t] = vec_load(sums + j * FEW_POINT + t * BLOCK);
    }
    for (size_t c = 0; c < job.channels; c++, kernel += KERNEL_FLOATS) {
        UNROLL
        for (size_t k = 0; k < 2; k++, ahead += KERNEL_PACE)
            __builtin_prefetch((const void *)ahead, 0, 2); /* NOLINT(performance-no-int-to-ptr) */
        UNROLL
        for (size_t j = 0; j < 3; j++) {
            const vec column[3] = {vec_load(kernel + j * BLOCK), vec_load(kernel + (3 + j) * BLOCK),
                                   vec_load(kernel + (6 + j) * BLOCK)};

            kernel_to_points(column, line, 1);
            half[j] = line[i];
        }
        kernel_to_points(half, line, 1);
        UNROLL
        for (size_t j = 0; j < PATCH_SIDE; j++) {
            UNROLL
            for (size_t t = 0; t < tiles; t++)
                sum[j][t] = vec_fma(line[j], vec_all(x[j * FEW_POINT + t * BLOCK + c]), sum[j][t]);
        }
    }
    UNROLL
    for (size_t j = 0; j < PATCH_SIDE; j++) {
        UNROLL
        for (size_t t = 0; t < tiles; t++)
            vec_store(sums + j * FEW_POINT + t * BLOCK, sum[j][t]);
    }
}

/* `held` of the tiles are computed at once. */
INLINE void multiply_tiles(const struct few_tiles *job, size_t tiles, size_t held)
{
    memset(job->sums, 0, POINTS * FEW_POINT * sizeof *job->sums);
    for (size_t c = 0; c < job->channels; c += BLOCK) {
        const float *kernels = job->kernels + c * KERNEL_FLOATS;
        uintptr_t ahead = (uintptr_t)kernels + 2 * BLOCK * KERNEL_FLOATS * sizeof *kernels;

        for (size_t k = 0; k < PARTS * (tiles / held); k++) {
            const size_t lane = k % PARTS * VEC, tile = k / PARTS * held;
            const struct few_tiles part = {.channels = size_min(job->channels - c, BLOCK),
                                           .x = job->x + c * POINTS * FEW_TILES + tile * BLOCK,
                                           .kernels = kernels + lane,
                                           .sums = job->sums + tile * BLOCK + lane};

            UNROLL
            for (size_t i = 0; i < PATCH_SIDE; i++, ahead += 2 * BLOCK * KERNEL_PACE)
                add_channels(part, i, held, ahead);
        }
    }
}

static void few_tiles(const struct few_tiles *job)
{
    if (job->tiles == 1)
        multiply_tiles(job, 1, 1);
    else if (job->tiles == 2)
        multiply_tiles(job, 2, 2);
    else
        multiply_tiles(job, FEW_TILES, HELD_TILES);
}

INLINE void finish_column(const struct blocked_tile *job, size_t v, size_t j, vec column[TILE_SIDE])
{
    const struct range rows = job->inside[0];
    struct spot spots[TILE_SIDE];

    UNROLL
    for (size_t i = 0; i < TILE_SIDE; i++) {
        spots[i] =
            (struct spot){.shortcut = job->origin.shortcut + i * job->row.shortcut + j * BLOCK,
                          .y = job->origin.y + i * job->row.y + j * BLOCK};
        if (job->bias != NULL)
            column[i] += vec_load(job->bias + v * VEC);
    }
    if (rows.end - rows.first == TILE_SIDE) {
        finish_pixels(job->finish, v, spots, column, TILE_SIDE);
        return;
    }
    UNROLL
    for (size_t i = 0; i < TILE_SIDE; i++) {
        if (has(rows, i))
            finish_pixels(job->finish, v, spots + i, column + i, 1);
    }
}

static void tile_output(const struct blocked_tile *tile)
{
    const struct finish finish = *tile->finish;
    struct blocked_tile job = *tile;
    vec half[TILE_SIDE][PATCH_SIDE], line[PATCH_SIDE];

    job.finish = &finish;
    for (size_t v = 0; v < job.blocks * PARTS; v++) {
        const float *from = job.points + v / PARTS * job.block + v % PARTS * VEC;

        for (size_t i = 0; i < PATCH_SIDE; i++) {
            from = load_points(from, job.point, line);
            points_to_output(line, &half[0][i], PATCH_SIDE);
        }
        for (size_t j = job.inside[1].first; j < job.inside[1].end; j++) {
            points_to_output(half[j], line, 1);
            finish_column(&job, v, j, line);
        }
    }
}

const struct blocked FOR_ISA(blocked) = {.tile_pixels = PIXELS,
                                         .panel_blocks = BLOCKS,
                                         .product = product,
                                         .windows = windows,
                                         .tile_input = tile_input,
                                         .few_tiles = few_tiles,
                                         .tile_output = tile_output};
