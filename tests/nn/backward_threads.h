/* SPDX-License-Identifier: MIT */
#ifndef TESTS_NN_BACKWARD_THREADS_H
#define TESTS_NN_BACKWARD_THREADS_H

/* A thread pool without threads: the caller runs the parts of each loop, from the last to the
 * first. */
#include "nn/parallel.h"

enum { BACKWARD_THREADS = 5 };

static inline uint32_t backward_threads_available(void *context)
{
    (void)context;
    return BACKWARD_THREADS;
}

static inline void backward_threads_run(void *context, uint32_t parts, nn_part_fn *fn, void *arg)
{
    size_t *splits = context;

    if (splits != NULL)
        ++*splits;
    while (parts-- > 0)
        fn(arg, parts, parts % BACKWARD_THREADS);
}

/* `splits` counts the loops that were split, and may be NULL. */
static inline struct nn_pool_config backward_threads(size_t *splits)
{
    return (struct nn_pool_config){BACKWARD_THREADS, backward_threads_available,
                                   backward_threads_run, splits};
}

#endif
