/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_MODEL_INPUTS_H
#define COORDINATOR_INFERENCE_MODEL_INPUTS_H

/*
 * From a request's tensors to the model's samples.  One tensor becomes a .npy file in memory and a
 * tensor per column becomes a CSV file, so both go through the loader that `predict` uses.
 */

#include <coordinator/inference/tensors.h>
#include <coordinator/setup/setup.h>

/* The "inputs" of the model's metadata. */
json_t *model_inputs_describe(const struct setup *setup);

/* Was the model trained on a table? */
bool model_inputs_has_columns(const struct setup *setup);

/* Returns (request->samples, model inputs) for free(), or NULL with the request's failure.  Loads
 * the tensors, unless the request is a file. */
float *model_inputs_read(const struct setup *setup, struct infer_request *request,
                         struct nn_notes *notes);

#endif
