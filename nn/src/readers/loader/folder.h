/* SPDX-License-Identifier: MIT */
#ifndef NN_FOLDER_H
#define NN_FOLDER_H

/* Lists the images of a folder.  A top-level subfolder is a class. */

#include "image_list.h"

/* Is it a directory, or a single image? */
bool nn_folder_accepts(const char *path);

/* Fills an empty list, in the byte order of the paths. */
int nn_folder_list(struct image_list *list);

/* Adds the visible subfolders to `out`, in byte order.  What cannot be read has none. */
void nn_folder_subfolders(struct names *out, const char *path);

#endif
