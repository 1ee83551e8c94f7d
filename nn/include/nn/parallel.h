/* SPDX-License-Identifier: MIT */
#ifndef NN_PARALLEL_H
#define NN_PARALLEL_H

/*
 * For programs that schedule many leaves on many threads.  Nothing here changes a bit of a result.
 * libnn starts no threads: the caller lends its own.  Each needs 1 MiB of stack.
 */
#include "nn.h"

#ifdef __cplusplus
extern "C" {
#endif

/* The kernels in use: "avx512", "avx2", "sse2", "neon" or "generic".  On x86-64 the environment
 * variable GRADWIRE_ISA can name a lower level than the processor's. */
const char *nn_isa(void);

/* One line for the log if these kernels are very slow or GRADWIRE_ISA is ignored; else NULL. */
const char *nn_isa_warning(void);

typedef void nn_part_fn(void *arg, uint32_t part, uint32_t thread);

struct nn_pool_config {
    uint32_t threads;
    /* How many threads could work on a layer now, the calling one included. */
    uint32_t (*available)(void *context);
    /* Calls fn once for each part, in any order, and returns when all calls have.  Calls that
     * overlap in time, even for different leaves, get different numbers below `threads`. */
    void (*run)(void *context, uint32_t parts, nn_part_fn *fn, void *arg);
    void *context;
};

struct nn_pool; /* threads that share the layers of leaves, and a workspace for each */

int nn_pool_open(struct nn_pool **out, const struct nn_model *model, size_t samples_max,
                 const struct nn_pool_config *config);
void nn_pool_free(struct nn_pool *pool);

/* Splits large layers over the pool from now on.  It is borrowed, and was opened for the same model
 * and at least as many samples.  Several scratches may use it at once. */
void nn_scratch_use_pool(struct nn_scratch *scratch, const struct nn_pool *pool);

/* Lets nn_evaluate take up to `samples`, by running the layers on slices of samples_max, which must
 * be at least 3.  Call it at most once.  NN_ENOMEM. */
int nn_scratch_reserve_evaluation(struct nn_scratch *scratch, size_t samples);

/* nn_packed_read for a sum in tree order.  Below `top`, `stride` floats apart, lie `merges` earlier
 * tiles.  Adds them to the new tile, nearest first, and leaves the sum in place of the last.  Those
 * above it are clobbered. */
void nn_packed_merge(const struct nn_packed *packed, const struct nn_tile *tile, float *top,
                     size_t merges, size_t stride);

#ifdef __cplusplus
}
#endif
#endif
