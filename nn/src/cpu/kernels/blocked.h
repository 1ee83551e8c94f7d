/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_BLOCKED_H
#define NN_SRC_BLOCKED_H

/*
 * Loops whose vectors run along the channels, so that one sample fills them.  A *block* is sixteen
 * channels of one pixel, side by side.  Compiled once for each instruction set.  Every element goes
 * through the operations of the op that it stands in for, in the same order, so it gets its bits.
 */
#include "../../base/sizes.h"

#include <stdbool.h>

enum { BLOCK = 16, PANEL_BLOCKS_MAX = 4, NORM_FLOATS = 3 * BLOCK };

/* A product prefetches this far past its weights, which is slow if no memory is there. */
enum { PREFETCHED_FLOATS = 9 << 10 };

/* What becomes of a result while it is in registers, in this order.  The pointers are those of the
 * first block, and the strides lead from one block to the next. */
struct finish {
    const float *norm; /* (blocks, 3, BLOCK): mean, scale and shift of a batch norm; or NULL */
    bool rectifies;
    const float *shortcut; /* is added, unless NULL; it may be y */
    bool rectifies_sum;
    float *y;
    size_t shortcut_block, y_block;
};

/* The offsets of one output pixel in each of the arrays. */
struct spot {
    size_t x, shortcut, y;
};

/* sums[p][u] = start[u] + sum over t of x[spots[p].x + at[t]] weights[t][u], term after term. */
struct panel_product {
    size_t pixels, blocks, terms; /* blocks: at most `panel_blocks` */
    const struct spot *spots;
    const float *x;
    const size_t *at;
    const float *weights;        /* (terms, blocks, BLOCK) */
    const float *start;          /* (blocks, BLOCK); NULL: 0 */
    float *sums;                 /* (pixels, blocks, BLOCK) */
    const struct finish *finish; /* takes the results, and `sums` is clobbered; or NULL */
};

enum window_kind { WINDOW_MAX, WINDOW_MEAN, WINDOW_WEIGHTED };

/* Windows of one size that follow each other along a row, in one block. */
struct windows {
    enum window_kind kind;
    size_t count, rows, cols;
    const float *x; /* the first tap of the first window */
    size_t x_row, x_window;
    float share;                  /* of each tap in a mean */
    const float *weights, *start; /* (rows, cols, BLOCK) and (BLOCK), of a weighted sum */
    struct spot first;            /* its x is not looked at */
    size_t lines;                 /* rows of such windows */
    struct spot line;             /* from one of these to the next */
    const struct finish *finish;
};

/* One of Winograd's tiles (transforms.h), as pixels and as points. */
struct blocked_tile {
    size_t blocks;
    float *points;
    size_t point, block;    /* strides of the points */
    struct range inside[2]; /* the rows and columns that exist, counted within the tile */
    /* Offsets of pixel (0, 0), which wrap around if that does not exist, and of the next row. */
    struct spot origin, row;

    const float *x; /* of an input */
    size_t x_block;
    const float *bias; /* of an output; or NULL */
    const struct finish *finish;
};

enum { FEW_TILES = 4 };

/* The products of all points, for one block of units.  The kernels are transformed in registers. */
struct few_tiles {
    size_t channels, tiles;
    const float *x;       /* (blocks, POINTS, FEW_TILES, BLOCK) */
    const float *kernels; /* (channels, 3, 3, BLOCK) */
    float *sums;          /* (POINTS, FEW_TILES, BLOCK) */
};

struct blocked {
    size_t tile_pixels, panel_blocks; /* the sums that a product keeps in registers */
    void (*product)(const struct panel_product *job);
    void (*windows)(const struct windows *job);
    void (*tile_input)(const struct blocked_tile *job);
    void (*few_tiles)(const struct few_tiles *job);
    void (*tile_output)(const struct blocked_tile *job);
};

extern const struct blocked blocked_base;
#if defined(__x86_64__)
extern const struct blocked blocked_avx2;
extern const struct blocked blocked_avx512;
#endif

/* The widest that this processor runs. */
const struct blocked *blocked_best(void);

#endif
