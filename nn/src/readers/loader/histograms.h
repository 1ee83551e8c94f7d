/* SPDX-License-Identifier: MIT */
#ifndef NN_HISTOGRAMS_H
#define NN_HISTOGRAMS_H

/*
 * The robust encoding of a table whose rows are at several sites.
 *
 * DESIGN: quantiles cannot be added up, but histograms can.  A first sum finds where each column
 * lies, and a second counts its values in buckets around that place.  The total is turned into a
 * stand-in table with those counts, to which the schema is fitted as to any other table.  Buckets
 * are narrow in the middle, where the quartiles are, and wide in the tails, where one row may be
 * alone.  A column in data.columns.log is counted by its logarithm.
 */

#include "../data/schema.h"

enum { SUMS_EACH = 3 }; /* the count, sum and sum of squares behind one struct moments */

/* For nn_data_sums: each column gets the sums of a distribution with the center and scale of the
 * samples, which outliers do not move.  Targets without a logarithm keep the sums that they have.
 */
int nn_histograms_locate(const struct nn_data *data, const struct nn_schema *schema, double *sums);

#endif
