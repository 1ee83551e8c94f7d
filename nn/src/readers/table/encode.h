/* SPDX-License-Identifier: MIT */
#ifndef NN_ENCODE_H
#define NN_ENCODE_H

#include "../data/load.h"

/* Fills an empty dataset from a table.  Missing values and unknown categories are NaN until
 * nn_scaling_apply. */
int nn_encode_table(struct nn_dataset *data, const struct load *load);

struct frame;

/* Reports the first missing or invalid cell of a parsed column that the load does not allow. */
int nn_encode_check_cells(const struct frame *frame, size_t idx);

/* Refuses training data if this parsed column of answers is often blank, and that may be an answer
 * too.  An empty item in data.csv.missing settles that it is none. */
int nn_encode_check_blanks(const struct frame *frame, size_t idx);

#endif
