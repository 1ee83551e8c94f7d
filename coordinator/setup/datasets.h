/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DATASETS_H
#define COORDINATOR_DATASETS_H

/* Loads the data that a configuration describes.  After a failure, error->key is the configuration
 * key at fault, or "". */

#include <coordinator/setup/setup.h>

/* These borrow from their argument.  The options have no model yet. */
struct nn_source datasets_source(const struct config_data *data, bool is_test);
struct nn_data_options datasets_options(const struct config *config);
struct nn_data_options datasets_model_options(const struct setup *setup);

/* How to load all of a file or folder of new samples for a trained model. */
struct nn_source datasets_new_samples(const struct setup *setup, const char *path,
                                      struct nn_data_options *options);

/* Returns -1.  text NULL: keeps the error's. */
int datasets_fail(struct nn_error *error, const char *key, const char *text);

/* If `error` is about training images that cannot be read, also lists such test images.  Returns
 * -1. */
int datasets_list_bad_images(const struct config *config, const struct nn_error *error);

/* Fills setup->test from data.test, with setup->schema. */
int datasets_load_test(struct setup *setup, struct nn_data_options options, struct nn_error *error);

/* Returns 0, or as setup_fail if setup->test is too large to evaluate. */
int datasets_check_test_size(struct setup *setup);

enum { DATASETS_PATH_MAX = 2 * CONFIG_PATH_MAX };

/* The path of `name` in the directory of the file `neighbour`.  Returns `out`. */
const char *datasets_path_beside(const char *neighbour, const char *name,
                                 char out[DATASETS_PATH_MAX]);

/* Reads the file `name`, relative to the directory of the file `neighbour`. */
int datasets_read_schema(struct nn_schema **out, const char *neighbour, const char *name,
                         struct nn_error *error);

/* Whether the run may keep the preprocessing of train.init.  A new head has its own classes. */
bool datasets_may_inherit(const struct setup *setup);

/* For a train.init whose preprocessing does not suit the data.  Returns -1 for a new run on a
 * table, and else adds a warning. */
int datasets_report_different_init(struct setup *setup, struct nn_error *error);

/* Fills setup->train, test, schema and schema_json. */
int datasets_open_training(struct setup *setup, struct nn_error *error);
void datasets_close(struct setup *setup);

/* Fills setup->schema and test; see setup_test. */
int datasets_open_test(struct setup *setup, const char *weights, const char *samples,
                       struct nn_error *error);

/* The input that writing to `path` would destroy, or NULL.  samples may be NULL. */
const char *datasets_replaced_by(const struct setup *setup, const char *path, const char *weights,
                                 const char *samples);

/* A sample's label, or its only target as 0 or 1. */
uint32_t datasets_class(const struct nn_dataset *data, uint64_t id);

/* The name of a class, or of a target's column or array; else its number.  The second returns its
 * length. */
void datasets_class_name(const struct setup *setup, size_t idx, char out[CONFIG_TEXT_MAX]);
int datasets_target_name(const struct setup *setup, size_t idx, char out[CONFIG_TEXT_MAX]);

void datasets_print_notes(const struct nn_notes *notes, bool json);

/* Only the preprocessing that goes with these weights. */
int datasets_open_schema(struct setup *setup, const char *weights, struct nn_error *error);

#endif
