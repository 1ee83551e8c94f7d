/* SPDX-License-Identifier: MIT */
/*
 * The dot products `struct dots`, compiled once for each instruction set.
 *
 * DESIGN: the LANES partial sums of a product are independent, so a tile takes one register's worth
 * of them at a time and can be nearly square.  A block of products keeps its partial sums in memory
 * and goes through the operands in chunks that fit in the first-level cache.
 */
#include "../../base/sizes.h"
#include "lanes.h"
#include "tiles.h"

#if defined(__AVX512F__) || defined(__aarch64__)
enum { ROWS = 6, COLS = 4 };
#elif defined(__AVX2__)
enum { ROWS = 4, COLS = 3 };
#else
enum { ROWS = 3, COLS = 1 };
#endif

/* A single row needs a wider tile to hide the latency of a multiply-add. */
enum { COLS_MAX = 9 };

enum { BLOCK_ROWS = 64, BLOCK_COLS = 48, CHUNK_FLOATS = 1024 };

struct tile {
    const struct dots *job;
    const float *a, *x; /* at the start of the chunk */
    const size_t *at;
    size_t runs, len; /* of the chunk */
    vec *sums;        /* (rows, sums_row / PARTS, PARTS) */
    size_t sums_row;
};

/* Known at compile time. */
struct shape {
    size_t rows, cols;
    bool whole;
};

struct operands {
    const float *a[ROWS], *x[COLS_MAX];
};

INLINE void add_products(const struct operands *from, size_t j, size_t count,
                         vec sum[ROWS][COLS_MAX], struct shape shape)
{
    vec x[COLS_MAX];

    UNROLL
    for (size_t k = 0; k < shape.cols; k++)
        x[k] = shape.whole ? vec_load(from->x[k] + j) : vec_load_first(from->x[k] + j, count);
    UNROLL
    for (size_t i = 0; i < shape.rows; i++) {
        vec a = shape.whole ? vec_load(from->a[i] + j) : vec_load_first(from->a[i] + j, count);

#ifdef __AVX2__
        __asm__("" : "+v"(a)); /* load it once, not in every multiply-add */
#endif
        UNROLL
        for (size_t k = 0; k < shape.cols; k++)
            sum[i][k] = vec_fma(a, x[k], sum[i][k]);
    }
}

#define EACH_SUM                                                                                   \
    UNROLL                                                                                         \
    for (size_t i = 0; i < rows; i++)                                                              \
        UNROLL                                                                                     \
    for (size_t k = 0; k < cols; k++)

INLINE void run_tile(const struct tile *tile, size_t part, size_t rows, size_t cols)
{
    const struct dots *job = tile->job;
    const size_t whole = tile->len / LANES * LANES;
    vec sum[ROWS][COLS_MAX];

    EACH_SUM sum[i][k] = tile->sums[i * tile->sums_row + k * PARTS + part];
    for (size_t run = 0; run < tile->runs; run++) {
        struct operands from;
        size_t j = part * VEC;

        EACH_SUM from.a[i] = tile->a + i * job->a_row + run * job->a_run;
        EACH_SUM from.x[k] = tile->x + tile->at[k] + run * job->x_run;
        for (; j < whole; j += LANES)
            add_products(&from, j, VEC, sum, (struct shape){rows, cols, true});
        if (whole < tile->len)
            add_products(&from, j, vec_count(tile->len, j), sum, (struct shape){rows, cols, false});
    }
    __asm__("" : "+r"(tile)); /* no address of a sum occupies a register during the loop */
    EACH_SUM tile->sums[i * tile->sums_row + k * PARTS + part] = sum[i][k];
}

typedef void tile_fn(const struct tile *tile, size_t part);

#define TILE(rows, cols)                                                                           \
    static void dots_##rows##x##cols(const struct tile *tile, size_t part)                         \
    {                                                                                              \
        if ((rows) == 1 || ((rows) <= ROWS && (cols) <= COLS))                                     \
            run_tile(tile, part, rows, cols);                                                      \
    }
#define TILES_OF(rows)                                                                             \
    TILE(rows, 1)                                                                                  \
    TILE(rows, 3)                                                                                  \
    TILE(rows, 4)                                                                                  \
    static tile_fn *const rows_##rows[] = {                                                        \
        [1] = dots_##rows##x1, [3] = dots_##rows##x3, [4] = dots_##rows##x4}

TILES_OF(3);
TILES_OF(4);
TILES_OF(6);

TILE(1, 1)
TILE(1, 3)
TILE(1, 4)
TILE(1, 8)
TILE(1, 9)
static tile_fn *const rows_1[] = {
    [1] = dots_1x1, [3] = dots_1x3, [4] = dots_1x4, [8] = dots_1x8, [9] = dots_1x9};

static tile_fn *const *const by_shape[] = {[1] = rows_1, [3] = rows_3, [4] = rows_4, [6] = rows_6};

/* The next side of a tile: 6, 4, 3 or 1, avoiding a remainder of 1 or 2. */
INLINE size_t next_side(size_t left, size_t most)
{
    if (most >= 6 && (left == 6 || left >= 9))
        return 6;
    if (most >= 4 && left >= 4 && left != 6 && left != 9)
        return 4;
    return most >= 3 && left >= 3 ? 3 : 1;
}

/* The taps of a square kernel of odd size are one more than a multiple of eight. */
INLINE size_t next_cols(size_t left, size_t rows)
{
    if (rows == 1 && left >= 8)
        return left == COLS_MAX ? COLS_MAX : 8;
    return next_side(left, COLS);
}

static void run_chunk(const struct tile *chunk)
{
    const struct dots *job = chunk->job;
    struct tile tile = *chunk;

    for (size_t i = 0, rows; i < job->rows; i += rows, tile.a += rows * job->a_row) {
        rows = next_side(job->rows - i, ROWS);
        for (size_t k = 0, cols; k < job->cols; k += cols) {
            cols = next_cols(job->cols - k, rows);
            tile.at = job->at + k;
            tile.sums = chunk->sums + i * tile.sums_row + k * PARTS;
            for (size_t part = 0; part < PARTS; part++)
                by_shape[rows][cols](&tile, part);
        }
    }
}

static void run_block(const struct dots *job)
{
    const size_t runs = size_max(CHUNK_FLOATS * 3 / 4 / job->len, 1);
    vec sums[BLOCK_ROWS * BLOCK_COLS * PARTS];

    memset(sums, 0, job->rows * job->cols * PARTS * sizeof *sums);
    for (size_t run = 0; run < job->runs; run += runs) {
        for (size_t j = 0; j < job->len; j += CHUNK_FLOATS) {
            run_chunk(&(struct tile){.job = job,
                                     .a = job->a + run * job->a_run + j,
                                     .x = job->x + run * job->x_run + j,
                                     .runs = size_min(job->runs - run, runs),
                                     .len = size_min(job->len - j, CHUNK_FLOATS),
                                     .sums = sums,
                                     .sums_row = job->cols * PARTS});
        }
    }
    for (size_t i = 0; i < job->rows; i++) {
        for (size_t k = 0; k < job->cols; k++)
            job->y[i * job->y_row + k] = lanes_sum(sums + (i * job->cols + k) * PARTS);
    }
}

void FOR_ISA(dots)(const struct dots *job)
{
    dots_in_blocks(job, BLOCK_ROWS, BLOCK_COLS, run_block);
}
