/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_MODEL_OUTPUTS_H
#define COORDINATOR_INFERENCE_MODEL_OUTPUTS_H

/* From a model's outputs to the tensors of a response: "prediction" and, unless the model is a
 * regression, "probabilities" or "scores". */

#include <cluster/util/json_writer.h>
#include <coordinator/inference/tensors.h>
#include <coordinator/run/setup.h>

/* The "outputs" of the model's metadata. */
json_t *model_outputs_describe(const struct setup *setup);

/* Writes the member "outputs", the requested tensors, and their binary data.  `outputs` is
 * (samples, model outputs) and is converted to the units of the training data.  false: see the
 * request. */
bool model_outputs_write(const struct setup *setup, struct infer_request *request, float *outputs,
                         struct json_writer *json, FILE *binary);

#endif
