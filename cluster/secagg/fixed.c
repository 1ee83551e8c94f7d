/* SPDX-License-Identifier: MIT */
#include "fixed.h"

#include <assert.h>
#include <float.h>
#include <math.h>
#include <string.h>

enum { FULL_SCALE = INT32_MAX - 255 };

static_assert(INT32_MAX - FULL_SCALE >= SECAGG_CLIENTS_MAX, "rounding cannot overflow a sum");

static double scale_of(const struct secagg_params *params, uint64_t weight)
{
    assert(weight > 0);
    assert(weight <= params->weight_limit);
    return (double)weight / (double)params->weight_limit * FULL_SCALE / (double)params->clip;
}

/* Rounds to nearest even without a call, so that the loop is vectorized. */
static uint32_t round_to_word(double value)
{
    double shifted = value + 0x1.8p52;
    uint64_t bits;

    memcpy(&bits, &shifted, sizeof bits);
    return (uint32_t)bits;
}

void fixed_encode(const struct secagg_params *params, uint64_t weight, const float *values,
                  size_t count, uint32_t *words, struct secagg_totals *totals)
{
    double scale = scale_of(params, weight);
    float clip = params->clip;
    uint32_t clipped_count = 0, nonfinite_count = 0;

    assert(count <= UINT32_MAX);
    for (size_t i = 0; i < count; i++) {
        float size = fabsf(values[i]);
        float limited = size > clip ? clip : size;

        clipped_count += size > clip;
        nonfinite_count += size <= FLT_MAX ? 0u : 1u;
        limited = limited > 0 ? limited : 0; /* also for NaN */
        words[i] = round_to_word((double)copysignf(limited, values[i]) * scale);
    }
    totals->clipped_count += clipped_count;
    totals->nonfinite_count += nonfinite_count;
}

void fixed_mean(const struct secagg_params *params, uint64_t weight, const uint32_t *sum,
                float *mean)
{
    double step = 1 / scale_of(params, weight);

    for (size_t i = 0; i < params->value_count; i++)
        mean[i] = (float)((int32_t)sum[i] * step);
}
