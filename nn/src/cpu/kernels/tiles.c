/* SPDX-License-Identifier: MIT */
/*
 * The loops of `struct tiles` that wait for memory: sums, pools and copies.  The products are in
 * rows.c and dots.c.  Compiled once for each instruction set.
 */
#include "tiles.h"

#include "../../base/sizes.h"
#include "lanes.h"

#define NAME_OF(x)   #x
#define STRING_OF(x) NAME_OF(x)

/* ---------- sums ---------- */

INLINE void add_run(vec total[PARTS], const float *a, size_t len)
{
    size_t j = 0;

    for (; j + LANES <= len; j += LANES) {
        UNROLL
        for (size_t p = 0; p < PARTS; p++)
            total[p] += vec_load(a + j + p * VEC);
    }
    if (j == len)
        return;
    UNROLL
    for (size_t p = 0; p < PARTS; p++, j += VEC)
        total[p] += vec_load_first(a + j, vec_count(len, j));
}

static void sums(const struct dots *job)
{
    vec rows[VEC] = {{0}};

    for (size_t top = 0; top < job->rows; top += VEC) {
        const size_t count = vec_count(job->rows, top);

        for (size_t i = 0; i < count; i++) {
            vec total[PARTS] = {{0}};

            for (size_t run = 0; run < job->runs; run++)
                add_run(total, job->a + (top + i) * job->a_row + run * job->a_run, job->len);
            rows[i] = parts_sum(total);
        }
        vec_store_first(job->y + top, vec_sums(rows), count);
    }
}

/* ---------- pool ---------- */

/* Up to a vector of samples of one window: where they begin in x and in y. */
struct spot {
    size_t x, y, count;
    size_t height, width;
    const int32_t *windows; /* of a lone sample, where each element's window begins; or NULL */
};

INLINE vec load_tap(const float *x, struct spot spot)
{
    if (spot.windows == NULL)
        return vec_load_first(x, spot.count);
    return vec_gather(x, spot.windows, (spot.count - 1) * spot.width + 1);
}

INLINE void pool_spot(const struct pool *job, struct spot spot)
{
    vec best = load_tap(job->x + spot.x, spot), place = vec_all(0.0f);

    for (size_t i = 0; i < spot.height; i++) {
        for (size_t j = i == 0; j < spot.width; j++) {
            const vec value = load_tap(job->x + spot.x + i * job->x_row + j * job->count, spot);

            place =
                vec_select_larger(value, best, vec_all((float)(int)(i * spot.width + j)), place);
            best = vec_select_larger(value, best, value, best);
        }
    }
    vec_store_first(job->y + spot.y, best, spot.count);
    if (job->keeps)
        vec_store_first(job->place + spot.y, place, spot.count);
}

INLINE void unpool_spot(const struct pool *job, struct spot spot)
{
    const vec y = vec_load_first(job->y + spot.y, spot.count);
    const vec place = vec_load_first(job->place + spot.y, spot.count);

    for (size_t i = 0; i < spot.height; i++) {
        for (size_t j = 0; j < spot.width; j++) {
            vec_store_first(job->x + spot.x + i * job->x_row + j * job->count,
                            vec_select(place == (float)(int)(i * spot.width + j), y, vec_all(0.0f)),
                            spot.count);
        }
    }
}

INLINE void each_spot(const struct pool job, size_t height, size_t width, bool whole, bool forward)
{
    for (size_t channel = 0; channel < job.channels; channel++) {
        for (size_t at = 0; at < job.pixels * job.count; at += job.count) {
            for (size_t sample = 0; sample < job.count; sample += VEC) {
                const struct spot spot = {channel * job.x_channel + at * width + sample,
                                          channel * job.y_channel + at + sample,
                                          whole ? VEC : vec_count(job.count, sample),
                                          height,
                                          width,
                                          NULL};

                if (forward)
                    pool_spot(&job, spot);
                else
                    unpool_spot(&job, spot);
            }
        }
    }
}

/* A lone sample has its vectors along the row. */
static void pool_lone(const struct pool job)
{
    for (size_t first = 0; first < job.pixels; first += VEC) {
        const size_t count = vec_count(job.pixels, first);
        int32_t windows[VEC];

        for (size_t k = 0; k < VEC; k++)
            windows[k] = k < count ? (int32_t)(k * job.width) : 0;
        for (size_t c = 0; c < job.channels; c++) {
            pool_spot(&job, (struct spot){c * job.x_channel + first * job.width,
                                          c * job.y_channel + first, count, job.height, job.width,
                                          windows});
        }
    }
}

/* Writes up to a vector of columns of x, from `first` on. */
static void unpool_lone(const struct pool *job, size_t first, size_t count)
{
    const size_t pixel = first / job->width, span = (first + count - 1) / job->width + 1 - pixel;
    int32_t pixels[VEC] = {0};
    vec cols = {0};

    for (size_t k = 0; k < count; k++) {
        pixels[k] = (int32_t)((first + k) / job->width - pixel);
        cols[k] = (float)(int)((first + k) % job->width);
    }
    for (size_t c = 0; c < job->channels; c++) {
        const vec y = vec_gather(job->y + c * job->y_channel + pixel, pixels, span);
        const vec place = vec_gather(job->place + c * job->y_channel + pixel, pixels, span);

        for (size_t i = 0; i < job->height; i++) {
            const vec_mask is_chosen = place == cols + (float)(int)(i * job->width);

            vec_store_first(job->x + c * job->x_channel + i * job->x_row + first,
                            vec_select(is_chosen, y, vec_all(0.0f)), count);
        }
    }
}

static void pool(const struct pool *job)
{
    if (job->count == 1)
        pool_lone(*job);
    else if (job->height != 2 || job->width != 2)
        each_spot(*job, job->height, job->width, false, true);
    else if (job->count % VEC != 0)
        each_spot(*job, 2, 2, false, true);
    else
        each_spot(*job, 2, 2, true, true);
}

static void unpool(const struct pool *job)
{
    const size_t cols = job->pixels * job->width;

    if (job->count == 1) {
        for (size_t first = 0; first < cols; first += VEC)
            unpool_lone(job, first, vec_count(cols, first));
    } else if (job->height == 2 && job->width == 2 && job->count % VEC == 0) {
        each_spot(*job, 2, 2, true, false);
    } else {
        each_spot(*job, job->height, job->width, false, false);
    }
}

/* ---------- copies ---------- */

/* Copies `cols` floats, at most a panel, of every row. */
INLINE void copy_narrow(struct copy c, size_t cols)
{
#pragma GCC unroll 4
    for (size_t i = 0; i < c.rows; i++, c.from += c.from_row, c.to += c.to_row) {
        for (size_t j = 0; j + VEC <= cols; j += VEC)
            vec_store(c.to + j, vec_load(c.from + j));
        if (cols % VEC != 0)
            memcpy(c.to + cols / VEC * VEC, c.from + cols / VEC * VEC, cols % VEC * sizeof *c.to);
    }
}

static void copy(const struct copy *job)
{
    const struct copy c = *job;

    /* With the usual numbers of samples, narrow rows are multiples of eight floats. */
    switch (c.cols) {
    case 8:
        copy_narrow(c, 8);
        return;
    case 16:
        copy_narrow(c, 16);
        return;
    case 24:
        copy_narrow(c, 24);
        return;
    case 32:
        copy_narrow(c, 32);
        return;
    default:
        break;
    }
    for (size_t i = 0; i < c.rows; i++) {
        const float *from = c.from + i * c.from_row;
        float *to = c.to + i * c.to_row;
        size_t j = 0;

        for (; j + VEC <= c.cols; j += VEC)
            vec_store(to + j, vec_load(from + j));
        if (j < c.cols)
            vec_store_first(to + j, vec_load_first(from + j, c.cols - j), c.cols - j);
    }
}

/* Elements of x and y by index.  gcc has __builtin_shufflevector only from version 12. */
#ifdef __clang__
#define PICK(x, y, ...) __builtin_shufflevector(x, y, __VA_ARGS__)
#else
#define PICK(x, y, ...)                                                                            \
    __builtin_shuffle(x, y, (int32_t __attribute__((vector_size(sizeof(x))))){__VA_ARGS__})
#endif

/* A strip holds four columns of row i and, in a wide register, of row i + 4. */
#ifdef __AVX2__
typedef __m256 strip;
#define SHUFFLE(x, y, a, b) PICK(x, y, a, b, (a) + 8, (b) + 8, (a) + 4, (b) + 4, (a) + 12, (b) + 12)

INLINE strip strip_load(const float *from, size_t row)
{
    return _mm256_loadu2_m128(from + 4 * row, from);
}
#else
typedef vec strip;
#define SHUFFLE(x, y, a, b) PICK(x, y, a, b, (a) + 4, (b) + 4)

INLINE strip strip_load(const float *from, size_t row)
{
    (void)row;
    return vec_load(from);
}
#endif

enum { STRIP_ROWS = sizeof(strip) / sizeof(float) };

typedef float strip_unaligned __attribute__((vector_size(sizeof(strip)), aligned(sizeof(float))));

INLINE void transpose_strip(float *to, size_t to_row, const float *from, size_t row)
{
    const strip a = strip_load(from, row), b = strip_load(from + row, row);
    const strip c = strip_load(from + 2 * row, row), d = strip_load(from + 3 * row, row);
    const strip ab_low = SHUFFLE(a, b, 0, 1), ab_high = SHUFFLE(a, b, 2, 3);
    const strip cd_low = SHUFFLE(c, d, 0, 1), cd_high = SHUFFLE(c, d, 2, 3);

    *(strip_unaligned *)to = SHUFFLE(ab_low, cd_low, 0, 2);
    *(strip_unaligned *)(to + to_row) = SHUFFLE(ab_low, cd_low, 1, 3);
    *(strip_unaligned *)(to + 2 * to_row) = SHUFFLE(ab_high, cd_high, 0, 2);
    *(strip_unaligned *)(to + 3 * to_row) = SHUFFLE(ab_high, cd_high, 1, 3);
}

static void transpose(const struct copy *job)
{
    const struct copy c = *job;

    for (size_t i = 0; i < c.rows; i += STRIP_ROWS) {
        const size_t end = size_min(i + STRIP_ROWS, c.rows);
        size_t j = 0;

        for (; j + 4 <= c.cols && end == i + STRIP_ROWS; j += 4)
            transpose_strip(c.to + j * c.to_row + i, c.to_row, c.from + i * c.from_row + j,
                            c.from_row);
        for (size_t k = i; j < c.cols && k < end; k++) {
            for (size_t col = j; col < c.cols; col++)
                c.to[col * c.to_row + k] = c.from[k * c.from_row + col];
        }
    }
}

/* Up to a vector of columns from `first` on. */
static void pack_columns(const struct pack *job, size_t first, size_t count)
{
    const size_t rows = job->rows, cols = job->cols, from_row = job->from_row;
    int32_t begin = INT32_MAX, end = 0, at[VEC] = {0};

    for (size_t i = 0; i < count; i++) {
        at[i] = job->order[first + i];
        begin = at[i] < begin ? at[i] : begin;
        end = at[i] < end ? end : at[i] + 1;
    }
    for (size_t i = 0; i < count; i++)
        at[i] -= begin;
    for (size_t k = 0; k < job->images; k++) {
        const float *from = job->from + job->at[k] + begin;
        float *to = job->to + k * rows * cols + first;

        for (size_t i = 0; i < rows; i++, from += from_row, to += cols)
            vec_store_first(to, vec_gather(from, at, (size_t)(end - begin)), count);
    }
}

static void pack(const struct pack *job)
{
    for (size_t j = 0; j < job->cols; j += VEC)
        pack_columns(job, j, vec_count(job->cols, j));
}

/* ---------- signs ---------- */

static void signs(uint8_t *to, const float *y, size_t count)
{
    size_t i = 0;

    for (; i + LANES <= count; i += LANES) {
        unsigned bits = 0;

        UNROLL
        for (size_t p = 0; p < PARTS; p++)
            bits |= vec_mask_bits(vec_load(y + i + p * VEC) > 0.0f) << p * VEC;
        to[i / 8] = (uint8_t)bits;
        to[i / 8 + 1] = (uint8_t)(bits >> 8);
    }
    for (; i < count; i++) {
        if (i % 8 == 0)
            to[i / 8] = 0;
        to[i / 8] |= (uint8_t)((y[i] > 0.0f) << i % 8);
    }
}

static void gate_each(float *dy, const uint8_t *from, size_t first, size_t end)
{
    for (size_t i = first; i < end; i++)
        dy[i] = (from[i / 8] >> i % 8 & 1) != 0 ? dy[i] : 0.0f;
}

static void gate(float *dy, const uint8_t *from, struct range range)
{
    size_t i = size_min(div_ceil(range.first, 8) * 8, range.end);
    vec_mask places;

    for (int k = 0; k < VEC; k++)
        places[k] = 1 << k;
    gate_each(dy, from, range.first, i);
    for (; i + LANES <= range.end; i += LANES) {
        const int32_t bits = from[i / 8] | from[i / 8 + 1] << 8;

        UNROLL
        for (size_t p = 0; p < PARTS; p++) {
            float *at = dy + i + p * VEC;

            vec_store(at, vec_select((places & bits >> p * VEC) != 0, vec_load(at), vec_all(0.0f)));
        }
    }
    gate_each(dy, from, i, range.end);
}

const struct tiles FOR_ISA(tiles) = {.name = STRING_OF(FOR_ISA(tiles)),
                                     .rows = FOR_ISA(rows),
                                     .dots = FOR_ISA(dots),
                                     .pool = pool,
                                     .unpool = unpool,
                                     .sums = sums,
                                     .copy = copy,
                                     .transpose = transpose,
                                     .pack = pack,
                                     .signs = signs,
                                     .gate = gate};
