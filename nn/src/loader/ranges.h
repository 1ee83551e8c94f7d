/* SPDX-License-Identifier: MIT */
#ifndef NN_RANGES_H
#define NN_RANGES_H

/* The range of each numeric column of a table in training, and warnings of values far outside it.
 * The samples have been read but not yet scaled. */

#include "../data/load.h"

int nn_ranges_fit(const struct load *load, const struct nn_dataset *data);
int nn_ranges_check(const struct load *load, const struct nn_dataset *data);

/* What the robust encoding makes of a value: itself, the nearest that is not far outside the range,
 * or NaN if it is so far outside that it tells nothing. */
double nn_ranges_limit(const struct schema_column *column, double value);

#endif
