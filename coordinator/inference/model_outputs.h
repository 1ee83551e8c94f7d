/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_MODEL_OUTPUTS_H
#define COORDINATOR_INFERENCE_MODEL_OUTPUTS_H

/* From a model's outputs to the tensors of a response: "prediction" and, unless the model is a
 * regression, "probabilities" or "scores". */

#include <cluster/util/json_writer.h>
#include <coordinator/inference/tensors.h>
#include <coordinator/setup/setup.h>

/* The "outputs" of the model's metadata. */
json_t *model_outputs_describe(const struct setup *setup);

/* The most bytes that a sample's outputs and their part of the reply take. */
size_t model_outputs_sample_len(const struct setup *setup);

/* Converts `outputs`, which is (samples, model outputs), to the units of the training data.  Here
 * and below, false means: see the request. */
bool model_outputs_restore(const struct setup *setup, struct infer_request *request,
                           float *outputs);

/* Writes the member "outputs", the requested tensors, and their binary data. */
bool model_outputs_write(const struct setup *setup, struct infer_request *request,
                         const float *outputs, struct json_writer *json, FILE *binary);

/* What `predict` writes, for free().  NULL: out of memory. */
char *model_outputs_csv(const struct setup *setup, const float *outputs, size_t samples,
                        size_t *len);

#endif
