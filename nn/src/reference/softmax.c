/* SPDX-License-Identifier: MIT */
/* A softmax that is a layer of its own.  A last one before cross-entropy is part of that loss. */
#include "../formulas/approx.h"
#include "layer.h"
#include "sums.h"

static float largest_of(const struct layer_pass *pass, size_t sample)
{
    float largest = pass->x[0][sample];

    for (size_t i = sample; i < pass->floats; i += pass->count)
        largest = pass->x[0][i] > largest ? pass->x[0][i] : largest;
    return largest;
}

static void softmax_in_order(const struct layer_pass *pass, size_t sample)
{
    const float largest = largest_of(pass, sample);
    float sum = 0.0f;

    for (size_t i = sample; i < pass->floats; i += pass->count) {
        pass->y[i] = pass->x[0][i] - largest;
        approx_exp(&pass->y[i]);
        sum += pass->y[i];
    }
    for (size_t i = sample; i < pass->floats; i += pass->count)
        pass->y[i] /= sum;
}

static void softmax_in_lanes(const struct layer_pass *pass, size_t sample)
{
    const float largest = largest_of(pass, sample);
    struct lanes lanes = {{0}};

    for (size_t i = sample; i < pass->floats; i += pass->count) {
        pass->y[i] = fused_exp(pass->x[0][i] - largest);
        lanes_add(&lanes, i / pass->count, pass->y[i]);
    }
    const float inverse = 1.0f / lanes_total(lanes);

    for (size_t i = sample; i < pass->floats; i += pass->count)
        pass->y[i] *= inverse;
}

static void forward(const struct layer_pass *pass)
{
    for (size_t sample = 0; sample < pass->count; sample++)
        (has_partial_sums(pass->node) ? softmax_in_lanes : softmax_in_order)(pass, sample);
}

static void backward(const struct layer_pass *pass)
{
    for (size_t sample = 0; sample < pass->count; sample++) {
        float sum = 0.0f;

        for (size_t i = sample; i < pass->floats; i += pass->count)
            sum += pass->dy[i] * pass->y[i];
        for (size_t i = sample; i < pass->floats; i += pass->count)
            pass->dx[0][i] = pass->y[i] * (pass->dy[i] - sum);
    }
}

const struct layer reference_softmax = {forward, backward};
