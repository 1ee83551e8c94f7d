/* SPDX-License-Identifier: MIT */
#ifndef NN_FOLDER_H
#define NN_FOLDER_H

/* Datasets from folders of PNG and JPEG files.  A top-level subfolder is a class. */

#include "../data/load.h"

/* Is it a directory, or a single image? */
bool nn_folder_accepts(const char *path);

/* Fills an empty dataset with the images in the byte order of their paths, resized to the model's
 * input.  Without a model, a small shape that suits the images is chosen. */
int nn_folder_read(struct nn_dataset *data, const struct load *load);

#endif
