/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_SECAGG_FIXED_H
#define CLUSTER_SECAGG_FIXED_H

/*
 * Weighted 32-bit fixed point.  A value at the clip with the whole weight limit becomes
 * 2^31 - 256, and each of at most 255 clients rounds by at most a half, so no sum overflows.
 */

#include "secagg.h"

/* Adds to the clipped and non-finite counts of `totals`. */
void fixed_encode(const struct secagg_params *params, uint64_t weight, const float *values,
                  size_t count, uint32_t *words, struct secagg_totals *totals);

/* `sum` and `mean` are (value_count); `weight` is the sum of the weights. */
void fixed_mean(const struct secagg_params *params, uint64_t weight, const uint32_t *sum,
                float *mean);

#endif
