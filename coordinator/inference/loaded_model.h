/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_LOADED_MODEL_H
#define COORDINATOR_INFERENCE_LOADED_MODEL_H

/* A trained model that stays ready for samples in memory, for `serve` and the Python package. */

#include <blocks/inference.h>
#include <coordinator/setup/setup.h>

#include <limits.h>

/* It starts zeroed, and must not move. */
struct loaded_model {
    struct setup setup; /* with its model, schema and notes, but no data */
    char config_path[PATH_MAX];
    struct packed_model *packed;
    struct block block; /* for any number of samples */
    struct inference *inference;
};

/* The two steps of loading, of which the first takes little memory.  Negative: `error` says why.
 * Close the model either way.  `memory` is borrowed, for the workspaces. */
int loaded_model_read_config(struct loaded_model *model, const char *path, struct nn_error *error);
int loaded_model_read_weights(struct loaded_model *model, const char *path,
                              struct model_memory *memory, struct nn_error *error);
void loaded_model_close(struct loaded_model *model);

/* For nn_data_parse.  As with `predict`, the layout of a table is detected. */
struct nn_data_options loaded_model_options(const struct setup *setup);

#endif
