/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SETUP_DATA_DEFAULTS_H
#define COORDINATOR_SETUP_DATA_DEFAULTS_H

/*
 * Decides the settings of `data` that a configuration leaves open; see struct config_open.  Trained
 * weights come first, because they expect the inputs that they had.  Otherwise the model and the
 * samples decide.
 */

#include <coordinator/setup/setup.h>
#include <nn/internal/site_data.h>

/* For a run that uses these weights.  saved: their preprocessing, or NULL. */
void data_defaults_follow_weights(struct config *config, const char *weights,
                                  const struct nn_schema *saved);

/* A model that normalizes its inputs, or bounds its outputs, expects the data's own units. */
void data_defaults_follow_model(struct config *config, const struct nn_model *model);

/* For image files: black, white and the background.  The notes get what is not the usual choice.
 * source and options: those of data.train in this configuration. */
int data_defaults_choose_pixels(struct config *config, const struct nn_source *source,
                                const struct nn_data_options *options, struct nn_notes *notes,
                                struct nn_error *error);

/* Whether these samples, which are not standardized, have values that are hard to learn from. */
bool data_defaults_need_standardizing(const struct nn_dataset *samples,
                                      const struct nn_model *model);

/* The same decision, for samples that are elsewhere. */
bool data_defaults_sizes_need_standardizing(const struct nn_value_sizes *sizes,
                                            const struct nn_model *model);

#endif
