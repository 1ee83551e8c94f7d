/* SPDX-License-Identifier: MIT */
#ifndef NN_QUANTILES_H
#define NN_QUANTILES_H

/* The statistics of the robust encoding.  They use only sorting and basic arithmetic in a fixed
 * order, so every machine fits the same bits. */

#include "../data/load.h"

/* Fits the center, scale and knots of each numeric column to the training samples. */
int nn_quantiles_fit(const struct load *load, const struct nn_dataset *data);

/* The center and scale of one column alone.  The scale is 0 only if it is constant. */
int nn_quantiles_locate(struct moments *out, const float *values, size_t count);

/* The unit for the logarithm of `count` values, `stride` apart: a small one among those above 0.
 * 0: out of memory. */
double nn_quantiles_log_unit(const float *values, size_t count, size_t stride);

#endif
