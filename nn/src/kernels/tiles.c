/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: sums stay in registers while the terms go by: a tile of ROWS x WIDE vectors is as large
 * as there are registers, so that each value loaded is used several times.  Terms are taken in
 * blocks whose rows of x stay in the cache while all rows of a pass; between blocks the sums wait
 * in y, which changes no bit.  Nothing is copied into an order of its own first: where it would
 * pay, somebody else has the operand in this order already.
 *
 * The build compiles this file once for each instruction set, with TILES naming the table.
 */
#include "tiles.h"

#include "lanes.h"

#include <math.h>

#define NAME_OF(x)   #x
#define STRING_OF(x) NAME_OF(x)

/* Sums in registers only if these loops are gone before the compiler looks for registers. */
#ifdef __clang__
#define UNROLL _Pragma("clang loop unroll(full)")
#else
#define UNROLL _Pragma("GCC unroll 16")
#endif

enum {
#ifdef __AVX512F__
    WIDE = 4,
    ROWS_MORE = 6, /* in a tile one vector wide */
#else
    WIDE = 1,
    ROWS_MORE = 0,
#endif
    ROWS = 6,
    TERMS = 256
};

/* How many of `left` come next, at most `most` at a time and about as many each time. */
static size_t share(size_t left, size_t most)
{
    if (left <= most)
        return left;
    const size_t times = (left + most - 1) / most;

    return (left + times - 1) / times;
}

/* ---------- rows ---------- */

struct block {
    const float *a, *x, *start; /* of the first term and row */
    float *y;
    const size_t *at;
    size_t terms;
    bool goes_on; /* y holds the sums of earlier terms */
    lanes_mask last;
};

INLINE void rows_tile(const struct rows *job, const struct block *b, const int rows, const int wide)
{
    const lanes_mask whole = lanes_first(LANES);
    const size_t a_row = job->a_row, a_term = job->a_term;
    const float *a = b->a;
    lanes sum[ROWS + ROWS_MORE][WIDE];

    UNROLL
    for (int i = 0; i < rows; i++) {
        const float *y = b->y + (size_t)i * job->y_row;

        UNROLL
        for (int v = 0; v < wide; v++)
            sum[i][v] = b->goes_on ? lanes_load(y + v * LANES, v == wide - 1 ? b->last : whole)
                                   : lanes_all(b->start == NULL ? 0.0f : b->start[i]);
    }
    for (size_t t = 0; t < b->terms; t++, a += a_term) {
        const float *x = b->x + b->at[t];
        lanes in[WIDE];

        UNROLL
        for (int v = 0; v < wide; v++)
            in[v] = lanes_load(x + v * LANES, v == wide - 1 ? b->last : whole);
        UNROLL
        for (int i = 0; i < rows; i++) {
            const lanes factor = lanes_all(a[(size_t)i * a_row]);

            UNROLL
            for (int v = 0; v < wide; v++)
                sum[i][v] = lanes_fma(factor, in[v], sum[i][v]);
        }
    }
    UNROLL
    for (int i = 0; i < rows; i++) {
        UNROLL
        for (int v = 0; v < wide; v++)
            lanes_store(b->y + (size_t)i * job->y_row + v * LANES, v == wide - 1 ? b->last : whole,
                        sum[i][v]);
    }
}

#define CASE(tile, rows, wide)                                                                     \
    case (rows)*8 + (wide):                                                                        \
        tile(job, b, rows, wide);                                                                  \
        break;
#define CASES(tile, wide)                                                                          \
    CASE(tile, 1, wide)                                                                            \
    CASE(tile, 2, wide)                                                                            \
    CASE(tile, 3, wide)                                                                            \
    CASE(tile, 4, wide)                                                                            \
    CASE(tile, 5, wide)                                                                            \
    CASE(tile, 6, wide)
#define CASES_MORE(tile)                                                                           \
    CASE(tile, 7, 1)                                                                               \
    CASE(tile, 8, 1)                                                                               \
    CASE(tile, 9, 1)                                                                               \
    CASE(tile, 10, 1)                                                                              \
    CASE(tile, 11, 1)                                                                              \
    CASE(tile, 12, 1)

static void rows_any(const struct rows *job, const struct block *b, size_t rows, size_t wide)
{
    switch (rows * 8 + wide) {
        CASES(rows_tile, 1)
#ifdef __AVX512F__
        CASES(rows_tile, 2)
        CASES(rows_tile, 3)
        CASES(rows_tile, 4)
        CASES_MORE(rows_tile)
#endif
    }
}

/* Columns from `col` on, `wide` vectors of them, and some terms from `term` on: all rows. */
static void rows_block(const struct rows *job, struct block *b, size_t wide)
{
    const size_t most = ROWS + (wide == 1) * ROWS_MORE;

    for (size_t i = 0, rows; i < job->rows; i += rows) {
        rows = share(job->rows - i, most);
        rows_any(job, b, rows, wide);
        b->a += rows * job->a_row;
        b->y += rows * job->y_row;
        if (b->start != NULL)
            b->start += rows;
    }
}

static void rows(const struct rows *job)
{
    size_t even[TERMS]; /* the same for all blocks: x moves on instead */

    for (size_t t = 0; job->at == NULL && t < TERMS && t < job->terms; t++)
        even[t] = t * job->x_row;
    for (size_t j = 0, wide; j < job->cols; j += wide * LANES) {
        const size_t left = job->cols - j;

        wide = share((left + LANES - 1) / LANES, WIDE);
        for (size_t t = 0; t == 0 || t < job->terms; t += TERMS) {
            struct block b = {
                .a = job->a + t * job->a_term,
                .x = job->x + j + (job->at == NULL ? t * job->x_row : 0),
                .start = job->start,
                .y = job->y + j,
                .at = job->at == NULL ? even : job->at + t,
                .terms = job->terms - t < TERMS ? job->terms - t : TERMS,
                .goes_on = t > 0,
                .last = lanes_first(left < wide * LANES ? left - (wide - 1) * LANES : LANES)};
            rows_block(job, &b, wide);
        }
    }
}

/* ---------- dots ---------- */

struct corner {
    const float *a, *x; /* of the first run */
    const size_t *at;
    float *y;
};

INLINE void dots_step(const struct dots *job, const struct corner *c, lanes_mask mask,
                      lanes sum[ROWS + ROWS_MORE][WIDE], const int rows, const int cols)
{
    lanes x[WIDE];

    UNROLL
    for (int k = 0; k < cols; k++)
        x[k] = lanes_load(c->x + c->at[k], mask);
    UNROLL
    for (int i = 0; i < rows; i++) {
        const lanes a = lanes_load(c->a + (size_t)i * job->a_row, mask);

        UNROLL
        for (int k = 0; k < cols; k++)
            sum[i][k] = lanes_fma(a, x[k], sum[i][k]);
    }
}

INLINE void dots_tile(const struct dots *job, const struct corner *b, const int rows,
                      const int cols)
{
    const lanes_mask whole = lanes_first(LANES), last = lanes_first(job->len % LANES);
    lanes sum[ROWS + ROWS_MORE][WIDE];

    UNROLL
    for (int i = 0; i < rows; i++) {
        UNROLL
        for (int k = 0; k < cols; k++)
            sum[i][k] = lanes_all(0.0f);
    }
    for (size_t run = 0; run < job->runs; run++) {
        struct corner c = {b->a + run * job->a_run, b->x + run * job->x_run, b->at, NULL};

        for (size_t j = 0; j + LANES <= job->len; j += LANES, c.a += LANES, c.x += LANES)
            dots_step(job, &c, whole, sum, rows, cols);
        if (job->len % LANES != 0)
            dots_step(job, &c, last, sum, rows, cols);
    }
    UNROLL
    for (int i = 0; i < rows; i++) {
        UNROLL
        for (int k = 0; k < cols; k++)
            b->y[(size_t)i * job->y_row + (size_t)k] = lanes_sum(sum[i][k]);
    }
}

static void dots_any(const struct dots *job, const struct corner *b, size_t rows, size_t cols)
{
    switch (rows * 8 + cols) {
        CASES(dots_tile, 1)
#ifdef __AVX512F__
        CASES(dots_tile, 2)
        CASES(dots_tile, 3)
        CASES(dots_tile, 4)
        CASES_MORE(dots_tile)
#endif
    }
}

static void dots(const struct dots *job)
{
    for (size_t k = 0, cols; k < job->cols; k += cols) {
        cols = share(job->cols - k, WIDE);
        for (size_t i = 0, rows; i < job->rows; i += rows) {
            rows = share(job->rows - i, ROWS + (cols == 1) * ROWS_MORE);
            dots_any(job,
                     &(struct corner){job->a + i * job->a_row, job->x, job->at + k,
                                      job->y + i * job->y_row + k},
                     rows, cols);
        }
    }
}

static void sums(const struct dots *job)
{
    const lanes_mask whole = lanes_first(LANES), last = lanes_first(job->len % LANES);

    for (size_t i = 0; i < job->rows; i++) {
        lanes total = lanes_all(0.0f);

        for (size_t run = 0; run < job->runs; run++) {
            const float *a = job->a + i * job->a_row + run * job->a_run;
            size_t j = 0;

            for (; j + LANES <= job->len; j += LANES)
                total = lanes_add(total, lanes_load(a + j, whole));
            if (j < job->len)
                total = lanes_add(total, lanes_load(a + j, last));
        }
        job->y[i] = lanes_sum(total);
    }
}

/* ---------- pool ---------- */

/* Up to sixteen samples of a pixel: where they begin in a channel of x and of y. */
struct spot {
    size_t x, y, count;
};

INLINE void pool_spot(const struct pool *job, const struct spot *spot, size_t channel,
                      const size_t height, const size_t width, const bool keeps)
{
    const lanes_mask mask = lanes_first(spot->count);
    const size_t y = channel * job->y_channel + spot->y;
    lanes best = lanes_all(0.0f), place = best;
    int here = 0;

    for (size_t i = 0; i < height; i++) {
        const float *x = job->x + channel * job->x_channel + i * job->x_row + spot->x;

        for (size_t j = 0; j < width; j++, x += job->count, here++) {
            const lanes value = lanes_load(x, mask);

            if (here == 0)
                best = value;
            else
                lanes_rise(&best, &place, value, lanes_all((float)here));
        }
    }
    lanes_store(job->y + y, mask, best);
    if (keeps)
        lanes_store(job->place + y, mask, place);
}

static void pool_channels(const struct pool *job, const struct spot *spot)
{
    const bool is_known = job->height == 2 && job->width == 2;

    for (size_t channel = 0; channel < job->channels; channel++) {
        if (!is_known)
            pool_spot(job, spot, channel, job->height, job->width, job->keeps);
        else if (job->keeps) /* loops and what nobody reads are gone */
            pool_spot(job, spot, channel, 2, 2, true);
        else
            pool_spot(job, spot, channel, 2, 2, false);
    }
}

static void unpool_channels(const struct pool *job, const struct spot *spot)
{
    const lanes_mask mask = lanes_first(spot->count);

    for (size_t channel = 0; channel < job->channels; channel++) {
        const size_t at = channel * job->y_channel + spot->y;
        const lanes y = lanes_load(job->y + at, mask), place = lanes_load(job->place + at, mask);
        int here = 0;

        for (size_t i = 0; i < job->height; i++) {
            float *x = job->x + channel * job->x_channel + i * job->x_row + spot->x;

            for (size_t j = 0; j < job->width; j++, x += job->count, here++)
                lanes_store(x, mask, lanes_where(place, lanes_all((float)here), y));
        }
    }
}

INLINE void each_spot(const struct pool *job,
                      void (*visit)(const struct pool *, const struct spot *))
{
    for (size_t pixel = 0; pixel < job->pixels; pixel++) {
        for (size_t sample = 0; sample < job->count; sample += LANES) {
            const size_t left = job->count - sample;

            visit(job, &(struct spot){.x = pixel * job->width * job->count + sample,
                                      .y = pixel * job->count + sample,
                                      .count = left < LANES ? left : LANES});
        }
    }
}

static void pool(const struct pool *job)
{
    each_spot(job, pool_channels);
}

static void unpool(const struct pool *job)
{
    each_spot(job, unpool_channels);
}

/* ---------- transpose ---------- */

#ifdef __SSE__
INLINE void transpose_4(float *to, const float *from, size_t rows, size_t cols)
{
    __m128 a = _mm_loadu_ps(from), b = _mm_loadu_ps(from + cols);
    __m128 c = _mm_loadu_ps(from + 2 * cols), d = _mm_loadu_ps(from + 3 * cols);

    _MM_TRANSPOSE4_PS(a, b, c, d);
    _mm_storeu_ps(to, a);
    _mm_storeu_ps(to + rows, b);
    _mm_storeu_ps(to + 2 * rows, c);
    _mm_storeu_ps(to + 3 * rows, d);
}
#endif

static void transpose(float *to, const float *from, size_t rows, size_t cols)
{
    for (size_t i = 0; i < rows; i += LANES) {
        const size_t end = rows - i < LANES ? rows : i + LANES;
        size_t j = 0;

#ifdef __SSE__
        for (; j + 4 <= cols && end == i + LANES; j += 4) {
            for (size_t k = i; k < end; k += 4)
                transpose_4(to + j * rows + k, from + k * cols + j, rows, cols);
        }
#endif
        for (; j < cols; j++) {
            for (size_t k = i; k < end; k++)
                to[j * rows + k] = from[k * cols + j];
        }
    }
}

/* Up to sixteen columns from `first` on. */
static void pack_columns(const struct pack *job, size_t first, size_t count)
{
    const lanes_mask mask = lanes_first(count);
    const size_t rows = job->rows, cols = job->cols, from_row = job->from_row;
    int32_t begin = INT32_MAX, end = 0, at[LANES] = {0};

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
            lanes_store(to, mask, lanes_gather(from, at, count, (size_t)(end - begin)));
    }
}

static void pack(const struct pack *job)
{
    for (size_t j = 0; j < job->cols; j += LANES)
        pack_columns(job, j, job->cols - j < LANES ? job->cols - j : LANES);
}

const struct tiles TILES = {.name = STRING_OF(TILES),
                            .rows = rows,
                            .dots = dots,
                            .pool = pool,
                            .unpool = unpool,
                            .sums = sums,
                            .transpose = transpose,
                            .pack = pack};
