/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_SPARSE_H
#define NN_SRC_SPARSE_H

/*
 * A matrix product that skips the zeros of its left operand, and the loops that prepare its
 * operands.  Compiled once for each instruction set.  The bits are those of `struct rows`.
 */
#include "nn/internal/merge.h"
#include "tiles.h"

enum {
    SPARSE_TERMS = 64,    /* the bits of a mask */
    SPARSE_COLS_MAX = 128 /* a multiple of sparse.cols in every build */
};

/* y[i][j] = start[j] + sum over t of a[i][t] x[t][j], term after term, for j < sparse.cols. */
struct sparse_rows {
    size_t rows, terms; /* 1 ... SPARSE_TERMS terms */
    const float *a;
    size_t a_row, a_term;
    /* (rows): bit t is clear only if a[i][t] is zero.  It must be NULL unless x is finite. */
    const uint64_t *masks;
    const float *x;     /* (terms, sparse.cols) */
    const float *start; /* NULL: 0 */
    bool resumes;       /* start from y, which an earlier product has written */
    float *y;
    size_t y_row;
    size_t merges; /* as in struct rows */
    ptrdiff_t y_level;
    struct nn_ahead ahead;
};

/* The masks of a matrix. */
struct marks {
    uint64_t *masks;
    const float *a; /* (rows, cols) */
    size_t rows, cols;
};

struct sparse {
    size_t cols; /* of a panel: a power of two, and at least ROWS_PANEL */
    void (*rows)(const struct sparse_rows *job);

    /* Both return how many values are not zero.  A mask covers SPARSE_TERMS values of a row, or of
     * a column: the masks are (blocks of columns, rows), or (blocks of rows, cols). */
    size_t (*mark_rows)(const struct marks *job);
    size_t (*mark_columns)(const struct marks *job);

    /* As in struct tiles, for memory that is not in the cache.  They return whether all values are
     * finite. */
    bool (*copy)(const struct copy *job);
    bool (*transpose)(const struct copy *job);
};

extern const struct sparse sparse_base;
#if defined(__x86_64__)
extern const struct sparse sparse_avx2, sparse_avx512;
#endif

const struct sparse *sparse_best(void);

#endif
