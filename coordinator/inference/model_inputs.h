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

/* Loads the tensors into request->data, unless the request is a file or has no samples.  That
 * borrows them and the setup.  false: see the request. */
bool model_inputs_load(const struct setup *setup, struct infer_request *request,
                       struct nn_notes *notes);

#endif
