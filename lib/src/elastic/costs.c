/* SPDX-License-Identifier: MIT */
#include "costs.h"

#include <math.h>
#include <stdlib.h>

bool costs_open(struct costs *costs, const float *values, size_t count)
{
    assert(count > 0);
    uint32_t *list = calloc(count, sizeof *list);
    uint64_t hash = 0;
    double sum = 0;

    if (!list)
        return false;
    for (size_t i = 0; i < count; i++)
        sum += (double)values[i];
    const double scale = ELASTIC_MEAN_COST * (double)count / sum;

    for (size_t i = 0; i < count; i++) {
        list[i] = (uint32_t)fmin(fmax(round(scale * (double)values[i]), 1), ELASTIC_COST_MAX);
        hash = hash_mix(hash, list[i]);
    }
    *costs = (struct costs){.list = list, .count = count, .hash = hash};
    return true;
}

void costs_close(struct costs *costs)
{
    free(costs->list);
    *costs = (struct costs){.count = 0};
}

uint64_t costs_sum(const struct costs *costs, const uint64_t *samples, size_t count)
{
    uint64_t sum = 0;

    assert(costs->count > 0);
    for (size_t i = 0; i < count; i++)
        sum += costs->list[samples[i] % costs->count];
    return sum;
}

struct pass_settings costs_settings(const struct costs *costs, struct pass_settings plain)
{
    struct pass_settings settings = plain;

    settings.has_costs = true;
    settings.micro_batch = plain.batch;
    settings.data_hash = hash_mix(plain.data_hash, costs->hash);
    return settings;
}
