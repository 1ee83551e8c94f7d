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

struct host_engine {
    /* The tree sum of the leaves' gradients. */
    void (*sum)(struct runner *runner, const float *weights, const struct leaves *leaves,
                float *grad, struct nn_result *results);
    /* The optimizer. */
    void (*update)(struct runner *runner, const struct nn_step *step, float *grad,
                   struct training *training);
    /* The outputs are (outputs, count). */
    struct nn_result (*evaluate_leaf)(struct runner *runner, const struct nn_batch *batch,
                                      float *outputs);
};

/* Members of a struct backend that has an engine. */
bool host_gradient(struct runner *runner, const float *weights, float *grad,
                   struct nn_result *results);
bool host_evaluate(struct runner *runner, struct nn_result *results, float *outputs);
bool host_train(struct runner *runner, struct training *training);

#endif
