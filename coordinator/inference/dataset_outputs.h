/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_DATASET_OUTPUTS_H
#define COORDINATOR_INFERENCE_DATASET_OUTPUTS_H

/* Applies a model to the samples of a dataset, with the same bits on any threads and device. */

#include <blocks/inference.h>
#include <cluster/util/machine.h>
#include <coordinator/inference/prediction_device.h>
#include <coordinator/job/lifecycle.h>
#include <coordinator/setup/setup.h>

/* Receives the outputs (count, model outputs) of the samples from `first` on: logits, or values in
 * the units of the training file.  Threads call it at the same time.  false ends the pass. */
typedef bool dataset_outputs_fn(void *context, uint64_t first, size_t count, const float *outputs);

/* All pointers are borrowed. */
struct dataset_pass {
    const struct setup *setup;
    struct inference *model;
    struct prediction_device *device; /* takes each batch, unless it fails; NULL: none */
    const struct nn_dataset *data;
    uint64_t first;     /* sample */
    struct block block; /* of the model, for the samples from there on */
    bool is_raw;        /* the outputs stay in the model's units, and need not be finite */
    dataset_outputs_fn *receive;
    void *context;
};

/* Returns as many threads as the work is worth and the machine has space for, up to `given` unless
 * that is 0.  It limits the model's `memory` to what those leave. */
uint32_t dataset_pass_fit(const struct dataset_pass *pass, const struct machine_limits *machine,
                          uint32_t given, struct model_memory *memory);

/* With NULL for `helpers`, the caller computes alone.  Returns 0, or an exit code with the reason
 * in `error`.  That is a lack of memory if `receive` has failed. */
int dataset_pass_run(const struct dataset_pass *pass, struct layer_threads *helpers,
                     struct nn_error *error);

/* One pass over all test samples of a setup, with the weights of `device` and on threads of its
 * own. */
int dataset_outputs(const struct setup *setup, struct prediction_device *device, uint32_t threads,
                    struct nn_error *error, dataset_outputs_fn *receive, void *context);

#endif
