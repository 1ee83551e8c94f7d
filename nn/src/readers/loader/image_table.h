/* SPDX-License-Identifier: MIT */
#ifndef NN_IMAGE_TABLE_H
#define NN_IMAGE_TABLE_H

/* Lists the images that a column of a table names, with the table's labels or targets. */

#include "image_list.h"

/* Fills an empty list, in the order of the rows. */
int nn_image_table_list(struct image_list *list);

/* nn_image_table_find for the table of this load. */
int nn_image_table_probe(struct nn_image_table *out, const struct load *load);

#endif
