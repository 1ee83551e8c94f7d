/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_DATASET_OUTPUTS_H
#define COORDINATOR_INFERENCE_DATASET_OUTPUTS_H

/* Applies a model to all test samples of a setup, with the same bits on any number of threads. */

#include <coordinator/setup/setup.h>

/* Fills `outputs` (samples, model outputs) with logits, or values in the units of the training
 * file. It uses up to `threads`, or with 0 the machine's CPUs.  false: there is no memory. */
bool dataset_outputs(const struct setup *setup, const float *weights, uint32_t threads,
                     float *outputs);

#endif
