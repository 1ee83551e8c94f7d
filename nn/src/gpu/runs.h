/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_RUNS_H
#define NN_SRC_GPU_RUNS_H

/* The work of nn/internal/device.h on samples that are given instead of those of a dataset. */
#include "executor.h"

/* Sample i of a batch is the (i mod count)-th of these, and has that number as its id. */
struct given_samples {
    const float *values;    /* (count, inputs) */
    const uint32_t *labels; /* (count), or NULL: 0.  With targets, the output whose target is 1 */
    size_t count;           /* in training, at most a leaf */
};

int run_gradient(struct nn_executor *executor, const struct nn_share *share,
                 const struct given_samples *given, float *grad, struct nn_result *results);

int run_steps(struct nn_executor *executor, const struct nn_step *steps, size_t count,
              const struct given_samples *given, size_t *finite);

int run_inference(struct nn_executor *executor, const struct given_samples *given, size_t count,
                  float *outputs);

#endif
