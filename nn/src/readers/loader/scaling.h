/* SPDX-License-Identifier: MIT */
#ifndef NN_SCALING_H
#define NN_SCALING_H

/* Imputation and standardization.  Sums run in row order, so every machine fits the same bits. */

#include "../data/load.h"

/* Fits the schema's statistics to the training samples. */
int nn_scaling_fit(const struct load *load, struct nn_dataset *data);

/* Replaces missing values with the schema's means and standardizes: in place, or in the view of
 * a mapped array, which must be sealed afterwards. */
int nn_scaling_apply(const struct load *load, struct nn_dataset *data);

#endif
