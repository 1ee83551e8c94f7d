/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_LOADING_H
#define TRAIN_LOADING_H

/* Rules for loading samples that the coordinator and federated nodes share. */

#include <cluster/config/config.h>
#include <nn/data.h>

/* Borrows from its argument. */
struct nn_csv loading_csv(const struct config_csv *csv);
enum nn_table_layout loading_layout(const struct config_csv *csv);

/* Without a cache or listeners. */
struct nn_image_options loading_images(const struct config_image *image);

/* data.normalize.scale, with its default for samples of this kind. */
double loading_scale(double scale, enum nn_element element);

/* Binary cross-entropy has no minimum for targets outside [0, 1].  `data` may be NULL. */
int loading_check_targets(const struct nn_model *model, const struct nn_dataset *data,
                          struct nn_error *error);

/* That of its column or array, or else its number.  `arrays` is data.train.arrays. */
void loading_target_name(const struct nn_schema *schema, const struct nn_model *model,
                         const char *arrays, size_t idx, char out[CONFIG_TEXT_MAX]);

/* Whether the model has a batch_norm that would erase the input of a leaf with one sample. */
bool loading_normalizes_vectors(const struct nn_model *model);

#endif
