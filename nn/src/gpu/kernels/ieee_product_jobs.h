/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_IEEE_PRODUCT_JOBS_H
#define NN_SRC_GPU_IEEE_PRODUCT_JOBS_H

/* The product of nn/internal/ordered.h.  Positions and distances count elements of its type. */
#include "jobs.h"

enum {
    IEEE_CHAIN = 256,
    IEEE_THREADS = 256,
    IEEE_SIDE = 128, /* of a block's part of C */
    IEEE_DEPTH = 8,  /* the terms of one stage in shared memory */
    /* Its rows are a little longer than the side, which spreads them over the banks. */
    IEEE_LINE = IEEE_SIDE + 4,
    IEEE_STAGE_ELEMENTS = 2 * IEEE_DEPTH * IEEE_LINE, /* of both operands */
    IEEE_STAGES = 2
};

/* A *thin* product has few rows or few columns, which are its *vectors*. */
enum {
    IEEE_THIN_VECTORS_MAX = 8,
    IEEE_THIN_THREADS = 128,   /* each has one row or column of the other operand */
    IEEE_THIN_STAGE_LEN = 128, /* bytes of such a row or column in shared memory */
    IEEE_THIN_LINE = IEEE_THIN_THREADS + IEEE_THIN_VECTORS_MAX + 1 /* odd, for the banks */
};

/* `outer` is the distance between the rows of A, or between the columns of B. */
struct ieee_operand {
    uint64_t at, matrix, outer, term;
};

/* A and B are the kernel's inputs.  Its memory has C as (ranges, matrices, rows, cols).  BLOCK_Y is
 * the matrix, and BLOCK_Z is a range of the terms, which has a product of its own. */
struct ieee_product_job {
    struct ieee_operand a, b;
    uint64_t c_at, c_range;
    uint32_t rows, cols, terms, range_terms;
    uint32_t row_tiles;                /* BLOCK_X counts these first */
    uint32_t adds;                     /* to what C holds */
    uint32_t is_aligned;               /* each row of C starts at a multiple of 16 bytes */
    uint32_t first_term, launch_terms; /* the part of each range that this launch takes */
    uint32_t stages;                   /* IEEE_STAGES, or 1 if they do not fit */
};

/* Adds the products (ranges, elements) of the first input in order in double, and rounds once. */
struct ieee_total_job {
    uint64_t elements, ranges;
};

#endif
