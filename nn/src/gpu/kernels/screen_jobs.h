/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_SCREEN_JOBS_H
#define NN_SRC_GPU_SCREEN_JOBS_H

/*
 * The keys of nn/internal/screening.h, which are tested while their products are in registers.  A
 * block has SCREEN_TILE rows of A, and passes through one *span* of the tiles of B.
 */
#include "jobs.h"

enum {
    SCREEN_TILE = 128,        /* rows */
    SCREEN_CHUNK_FLOATS = 16, /* of a row, that are multiplied at a time.  A float is four bytes */
    SCREEN_STAGES = 3,        /* chunks in shared memory */
    SCREEN_STAGE_FLOATS = 2 * SCREEN_TILE * SCREEN_CHUNK_FLOATS,
    SCREEN_THREADS = 256,
    SCREEN_SPAN_GROUPS = 8, /* threads that share a row's pairs, and so its maxima in a span */
    SCREEN_TERMS_FLOATS = 4,
    SCREEN_HIT_FLOATS = 3
};

struct screen_side {
    place rows;  /* (count, chunks, SCREEN_CHUNK_FLOATS), in that side's input */
    place terms; /* (count) of struct nn_screen_terms.  A tile more must be readable */
    uint32_t first, count;
    uint32_t has_limits;
};

struct screen_job {
    struct screen_side a, b;
    uint32_t chunks, spans;
    uint32_t stages;       /* SCREEN_STAGES, or 1; see wait_for_single_stage */
    uint32_t is_symmetric; /* only the pairs below the diagonal count; never for the maxima */
    place results;         /* the hits, or the maxima (a.count, spans, SCREEN_SPAN_GROUPS) */

    /* Both start as zeros. */
    place hit_count; /* of screen_hits.  It may exceed `capacity`, and is then no longer exact */
    place checksums; /* (a.count), or none */
    uint32_t capacity;
};

#endif
