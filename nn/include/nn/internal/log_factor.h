/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_LOG_FACTOR_H
#define NN_INTERNAL_LOG_FACTOR_H

/*
 * DESIGN: a model that is trained on the logarithm of a target predicts a typical value, which is
 * below the mean.  One factor for each such target makes the predictions add up to the true total.
 * It is the ratio of the two sums, which assumes nothing about the errors; exp(variance / 2) would
 * be far too large for a target with zeros.  The weights stay as they are.
 *
 * The sums of several sites may be added up.  This header is not installed.
 */
#include "../data.h"

/* The length of `sums`, which start as zeros. */
size_t nn_log_factor_sum_count(size_t outputs);

/* Adds one sample.  Its targets and predictions are (outputs), and are overwritten. */
void nn_log_factor_add(double *sums, const struct nn_schema *schema, bool is_held_out,
                       float *targets, float *predictions, size_t outputs);

/* Stores the factors of the targets in data.columns.log. */
void nn_log_factor_fit(struct nn_schema *schema, const double *sums, size_t outputs);

#endif
