/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_TRANSFORMS_H
#define NN_SRC_TRANSFORMS_H

/*
 * The transforms of Winograd's F(4x4, 3x3) (Lavin and Gray 2016), compiled once for each
 * instruction set.  A tile of 4 x 4 outputs is A' [(G g G') . (B' d B)] A, for a kernel g and a
 * patch d of 6 x 6 inputs.  Each of the 36 elementwise products is a *point*.
 *
 * A *column* is one sample of one tile; columns are numbered (tile row, tile column, sample).  The
 * elements of a vector are different columns or channels and never meet, so every build gives the
 * same bits, and a sample's bits do not depend on the other samples.
 */
#include "../../base/sizes.h"

#include <stdbool.h>
#include <stdint.h>

enum {
    TILE_SIDE = 4,
    PATCH_SIDE = 6,
    POINTS = PATCH_SIDE * PATCH_SIDE,
    KERNEL_TAPS = 9,
    TRANSFORM_LANES = 16 /* rows of transformed values are padded to a multiple of this */
};

/* How tiles cover the outputs.  Pairs are (height, width). */
struct tiling {
    size_t outputs[2];
    size_t count; /* samples */
};

/*
 * The outputs of a tile that exist along one axis, counted within the tile.  Only output 0 needs
 * the first point of an axis, and only output 3 the last.  So a last tile with one or two outputs
 * starts one pixel early, and needs four points instead of five.
 */
static inline struct range tile_outputs(size_t outputs, size_t tile)
{
    const size_t count = size_min(outputs - tile * TILE_SIDE, TILE_SIDE);

    return count <= 2 ? (struct range){1, 1 + count} : (struct range){0, count};
}

/* Bit 6 i + j is set for each row i and column j in the ranges. */
static inline uint64_t patch_mask(struct range rows, struct range cols)
{
    const uint64_t row = (UINT64_C(1) << cols.end) - (UINT64_C(1) << cols.first);
    uint64_t mask = 0;

    for (size_t i = rows.first; i < rows.end; i++)
        mask |= row << (i * PATCH_SIDE);
    return mask;
}

/* Some columns of some channels, as an image and as points. */
struct tile_transform {
    struct tiling tiling;
    struct range columns;
    size_t channels;

    const float *from; /* the image (channels, size[0], size[1], count), or the points */
    float *to;         /* the other of the two */
    size_t size[2];
    size_t point, row; /* strides of the points */

    size_t pad[2];     /* of an input */
    const float *bias; /* of an output; or NULL */
    bool adds;         /* an output is added to the image */
    bool pools;        /* an output goes through a 2 x 2 max pool; `size` is that of the result */
    float *place;      /* as in `struct pool`; NULL: not wanted */
};

/* Some kernels, as weights (units, channels, 3, 3) and as points (POINTS, channels, units). */
struct kernel_transform {
    size_t units, channels;
    const float *from;
    float *to;
    size_t unit;       /* stride of the weights */
    size_t point, row; /* strides of the points */
    bool flips;        /* the kernels are turned by 180 degrees */
};

enum { FEW_COLUMNS = 2 };

struct rows;

struct transforms {
    void (*input)(const struct tile_transform *job);    /* B' d B, to (POINTS, channels, columns) */
    void (*output)(const struct tile_transform *job);   /* A' m A, from the same layout */
    void (*kernel)(const struct kernel_transform *job); /* G g G' */

    /* The bits of `rows` in tiles.h, for up to FEW_COLUMNS columns: its vectors run down the rows.
     * These must be adjacent in `a`, and padded to whole lines. */
    void (*few_columns)(const struct rows *job);

    /* The transposes of the last two, for the gradient by the weights. */
    void (*output_gradient)(const struct tile_transform *job); /* to (POINTS, columns, channels) */
    void (*kernel_gradient)(const struct kernel_transform *job);
};

extern const struct transforms transforms_base;
#if defined(__x86_64__)
extern const struct transforms transforms_avx2;
extern const struct transforms transforms_avx512;
#endif

/* The widest that this processor runs. */
const struct transforms *transforms_best(void);

#endif
