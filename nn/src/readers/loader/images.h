/* SPDX-License-Identifier: MIT */
#ifndef NN_IMAGES_H
#define NN_IMAGES_H

/* Datasets from a folder of images, a table of their paths, or one image in memory. */

#include "../data/load.h"

/* Fills an empty dataset with the images, resized to the model's input.  Without a model, a small
 * shape that suits the images is chosen. */
int nn_images_read(struct nn_dataset *data, const struct load *load);

/* nn_images_choose_pixels for the source of this load. */
int nn_images_survey(struct nn_pixels *out, const struct load *load);

#endif
