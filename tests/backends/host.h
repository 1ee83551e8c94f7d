/* SPDX-License-Identifier: MIT */
#ifndef TESTS_BACKENDS_HOST_H
#define TESTS_BACKENDS_HOST_H

/*
 * What the back ends that run on the host share: libnn gathers their samples, and a loop takes
 * their steps one at a time.
 */
#include "backend.h"

struct leaves {
    struct nn_batch *batches;
    size_t count;
    void **memory; /* of the batches' arrays */
};

/* Training samples, in the epoch's order and augmented. */
struct leaves leaves_of_share(const struct workload *workload, const struct nn_share *share);
struct leaves leaves_of_test(const struct workload *workload);
void leaves_free(struct leaves *leaves);

/* Copies (rows, cols) to (cols, rows). */
void transpose(float *to, const float *from, size_t rows, size_t cols);

struct host_engine {
    /* The tree sum of the leaves' gradients. */
    void (*sum)(struct runner *runner, const float *weights, const struct leaves *leaves,
                float *grad, struct nn_result *results);
    /* The proximal term and the optimizer. */
    void (*update)(struct runner *runner, const struct nn_step *step, float *grad,
                   struct training *training);
};

/* The first result is not finite if the sum is not. */
void host_gradient(const struct host_engine *engine, struct runner *runner,
                   const struct nn_share *share, const float *weights, float *grad,
                   struct nn_result *results);
void host_train(const struct host_engine *engine, struct runner *runner, struct training *training);

#endif
