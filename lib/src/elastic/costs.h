/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_COSTS_H
#define LIB_ELASTIC_COSTS_H

/* What each sample of a pass costs to compute, scaled so that the mean is ELASTIC_MEAN_COST. */

#include "contribution.h"

/* Starts zeroed, which stands for a pass without costs. */
struct costs {
    uint32_t *list; /* (count), each from 1 to ELASTIC_COST_MAX; the samples repeat it */
    size_t count;
    uint64_t hash;
};

/* Copies at least one positive, finite value.  Returns false if there is no memory. */
bool costs_open(struct costs *costs, const float *values, size_t count);
void costs_close(struct costs *costs);

uint64_t costs_sum(const struct costs *costs, const uint64_t *samples, size_t count);

/* Returns the settings that members compare when they use these costs. */
struct pass_settings costs_settings(const struct costs *costs, struct pass_settings plain);

#endif
