/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_TILES_H
#define NN_SRC_TILES_H

/*
 * The two sums of products that dense layers and convolutions are made of, compiled once for each
 * instruction set.  Every element is added up by fused multiply-adds in an order that depends on
 * the shape alone, so all give the same bits; tests/nn/test_tiles.c compares them.
 */
#include "../../base/sizes.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * y[i][j] = start[i] + sum over t of a[i][t] x[t][j], term after term, for j < cols: row t of x
 * begins at x + at[t], wherever that is.
 */
struct rows {
    size_t rows, cols, terms;
    const float *a;
    size_t a_row, a_term;
    const float *x;
    const size_t *at; /* NULL: t * x_row */
    size_t x_row;
    const float *start; /* NULL: 0 */
    float *y;
    size_t y_row;

    const size_t *a_at; /* with `at`: replaces t * a_term, unless NULL */
    /* The product is repeated for `runs` (0: 1) ranges of columns.  Either y_run is cols, or cols
     * is a multiple of ROWS_PANEL. */
    size_t runs, x_run, y_run;
    bool resumes;        /* start from y */
    bool streams;        /* a hint: a is contiguous and not in the cache */
    const float *next_x; /* a hint, or NULL: the next product reads as much x from here on */
    /* A hint: the addresses of cache lines that are needed soon.  Without `at`, they are prefetched
     * one by one between the multiply-adds, as many as there is time for. */
    const uintptr_t *lines;
    size_t line_count;
    /* The matrices at y - y_level, y - 2 y_level ... are added to the product, `merges` of them in
     * this order.  The sum replaces the last, and y is clobbered. */
    size_t merges;
    ptrdiff_t y_level;
};

enum { ROWS_PANEL = 32 }; /* columns that fill whole register tiles in every build */

/*
 * y[i][k] = sum over r < runs and j < len of a[i][r][j] x[k][r][j]: element j of a run is added up
 * with those of the same j mod 16, these sixteen sums at the end.  x[k][0] begins at x + at[k].
 */
struct dots {
    size_t rows, cols;
    size_t runs, len;
    const float *a;
    size_t a_row, a_run;
    const float *x;
    const size_t *at;
    size_t x_run;
    float *y;
    size_t y_row;
};

/* Calls `fn` for each block of at most so many rows and columns. */
static inline void dots_in_blocks(const struct dots *job, size_t rows, size_t cols,
                                  void (*fn)(const struct dots *block))
{
    struct dots block = *job;

    for (size_t i = 0; i < job->rows; i += rows) {
        for (size_t k = 0; k < job->cols; k += cols) {
            block.rows = size_min(job->rows - i, rows);
            block.cols = size_min(job->cols - k, cols);
            block.a = job->a + i * job->a_row;
            block.at = job->at + k;
            block.y = job->y + i * job->y_row + k;
            fn(&block);
        }
    }
}

/* The size of equal blocks of at most `most`, a multiple of `unit`. */
static inline size_t even_block(size_t count, size_t most, size_t unit)
{
    return div_ceil(div_ceil(count, div_ceil(count, most)), unit) * unit;
}

/*
 * A row of a max pool, of all channels: y[c][p][s] = the largest of the window of pixel p, sample
 * s. Windows stand side by side; the place of the first of the largest is kept, row by row.  A NaN
 * is the largest.
 */
struct pool {
    size_t height, width; /* of a window */
    size_t channels, pixels, count;
    float *x; /* (channels, height, pixels width, count), with gaps */
    size_t x_channel, x_row;
    float *y; /* (channels, pixels, count), with gaps */
    float *place;
    bool keeps; /* place is wanted */
    size_t y_channel;
};

/* to[k][i][j] = from[k][i][order[j]]: from[k][i] begins at[k] + i from_row behind from. */
struct pack {
    float *to;
    size_t images, rows, cols;
    const float *from;
    const size_t *at;
    size_t from_row;
    const int32_t *order;
};

struct copy {
    float *to;
    size_t to_row;
    const float *from; /* (rows, cols) */
    size_t from_row;
    size_t rows, cols;
};

struct tiles {
    const char *name;
    void (*rows)(const struct rows *job);
    void (*dots)(const struct dots *job);

    void (*pool)(const struct pool *job);
    void (*unpool)(const struct pool *job); /* x gets y where its place was, else 0 */

    /* y[i] = sum of a[i], its runs added as dots does; x, cols and y_row are not looked at. */
    void (*sums)(const struct dots *job);

    void (*copy)(const struct copy *job);
    void (*transpose)(const struct copy *job); /* to is (cols, rows) */

    void (*pack)(const struct pack *job);

    /* Sets bit i % 8 of signs[i / 8] if y[i] > 0, and clears it otherwise. */
    void (*signs)(uint8_t *signs, const float *y, size_t count);

    /* dy[i] = 0 where bit i of the signs is clear, for the i in the range. */
    void (*gate)(float *dy, const uint8_t *signs, struct range range);
};

#define DECLARE_TILES(isa)                                                                         \
    void rows_##isa(const struct rows *job);                                                       \
    void dots_##isa(const struct dots *job);                                                       \
    extern const struct tiles tiles_##isa

DECLARE_TILES(base);
#if defined(__x86_64__)
DECLARE_TILES(avx2);
DECLARE_TILES(avx512);
#endif

/* The widest that this processor runs. */
const struct tiles *tiles_best(void);

/* sum[i] = of row i of m (rows, cols) */
static inline void sum_rows(float *sum, const float *m, size_t rows, size_t cols)
{
    tiles_best()->sums(
        &(struct dots){.rows = rows, .runs = 1, .len = cols, .a = m, .a_row = cols, .y = sum});
}

#endif
