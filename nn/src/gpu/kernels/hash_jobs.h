/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_HASH_JOBS_H
#define NN_SRC_GPU_HASH_JOBS_H

/*
 * XXH3 of the weights, as doc/xxhash_spec.md of xxHash defines it for long inputs.  Within each
 * *block* of 1 KiB it only adds to its eight accumulators, so all blocks are summed at once.  The
 * sums are then chained, and the host finishes with the end of the vector.
 */
#include "jobs.h"

enum {
    HASH_LANES = 8,    /* accumulators, of uint64_t */
    HASH_STRIPES = 16, /* of a block.  A stripe has a uint64_t for each lane */
    HASH_SECRET_WORDS = HASH_STRIPES + HASH_LANES,
    HASH_SUM_FLOATS = 2 * HASH_LANES,
    HASH_BLOCK_FLOATS = HASH_STRIPES * HASH_SUM_FLOATS,
    HASH_THREADS = 256,
    HASH_CHUNK_BLOCKS = 192, /* whose sums are chained while the next are fetched */
    HASH_CHAIN_SHARED = 2 * HASH_CHUNK_BLOCKS * HASH_SUM_FLOATS
};

/* XXH3's default secret, and the first values of the accumulators. */
struct hash_constants {
    uint64_t secret[HASH_SECRET_WORDS], start[HASH_LANES];
};

/* What the host gets of a step. */
struct hash_result {
    uint64_t lanes[HASH_LANES];
    float tail[HASH_BLOCK_FLOATS]; /* the last weights, or all if they are fewer */
};

/* hash_blocks does one step.  hash_chain does the step BLOCK_X of several. */
struct hash_job {
    place weights, constants;
    place sums;   /* (steps, blocks, HASH_LANES) */
    place result; /* (steps) */
    uint32_t count;
    uint32_t blocks; /* the whole ones before the last weight */
};

#endif
