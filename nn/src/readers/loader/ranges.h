/* SPDX-License-Identifier: MIT */
#ifndef NN_RANGES_H
#define NN_RANGES_H

/* What each column of a table held in training, and checks of other data against that: values far
 * outside the range get a warning, and a column that seems to be in a different unit is refused
 * (see unusable.h).  The samples have been read but not yet scaled. */

#include "../data/load.h"

int nn_ranges_fit(const struct load *load, const struct nn_dataset *data);
int nn_ranges_check(const struct load *load, const struct nn_dataset *data);

/* For samples that were read as bytes although the training data was not, or the reverse. */
int nn_ranges_check_type(const struct load *load, const struct nn_dataset *data, bool is_bytes);

/* What the robust encoding makes of a value: itself, or the nearest that is not far outside the
 * range.  NaN: it is ignored (see schema_column). */
double nn_ranges_limit(const struct schema_column *column, double value);

#endif
