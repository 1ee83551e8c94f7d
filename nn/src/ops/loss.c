/* SPDX-License-Identifier: MIT */
/*
 * Samples lie side by side, so a group of LANES is taken through all its classes together: every
 * loop over a row of the group is a vector loop.
 */
#include "loss.h"

#include "../base/approx.h"
#include "../base/elementary.h"
#include "../kernels/kernels.h"

#include <assert.h>
#include <math.h>

enum { LANES = 16 };

/* Some samples of the leaf: row j begins at output + j * stride. */
struct group {
    double value; /* of struct nn_loss */
    const float *output;
    float *delta;
    const uint32_t *labels;
    const float *targets; /* as output; NULL: labels */
    const float *class_weights;
    size_t stride, count, classes;
};

/* The first of the largest outputs of each sample, and where it is. */
static void find_largest(const struct group *g, float largest[LANES], uint32_t at[LANES])
{
    for (size_t i = 0; i < g->count; i++) {
        largest[i] = g->output[i];
        at[i] = 0;
    }
    for (uint32_t j = 1; j < g->classes; j++) {
        const float *row = g->output + j * g->stride;

        for (size_t i = 0; i < g->count; i++) {
            at[i] = row[i] > largest[i] ? j : at[i];
            largest[i] = row[i] > largest[i] ? row[i] : largest[i];
        }
    }
}

static uint64_t count_correct(const struct group *g, const uint32_t at[LANES])
{
    uint64_t correct = 0;

    for (size_t i = 0; i < g->count; i++)
        correct += at[i] == g->labels[i];
    return correct;
}

/* Samples all of whose outputs, sigmoids to be, are on their target's side of a half. */
static uint64_t count_sides(const struct group *g)
{
    uint64_t correct = 0;

    for (size_t i = 0; i < g->count; i++) {
        size_t right = 0;

        for (size_t j = 0; j < g->classes; j++)
            right +=
                (g->output[j * g->stride + i] > 0.0f) == (g->targets[j * g->stride + i] > 0.5f);
        correct += right == g->classes;
    }
    return correct;
}

/* 1 for the label, 0 for the others. */
static float target(const struct group *g, size_t class, size_t i)
{
    return class == g->labels[i] ? 1.0f : 0.0f;
}

static float class_weight(const struct group *g, size_t class)
{
    return g->class_weights != NULL ? g->class_weights[class] : 1.0f;
}

/* (sum t) log sum exp(z) - sum t z with the largest taken out, so that nothing overflows; the
 * targets t are those of the label, a part `value` of them spread over all classes, each times its
 * class's weight. */
static double cross_entropy(const struct group *g, const float largest[LANES])
{
    const struct kernels *kernels = kernels_best();
    const float spread = (float)(g->value / (double)g->classes), rest = (float)(1.0 - g->value);
    double sums[LANES] = {0.0}, outputs[LANES] = {0.0}, totals[LANES] = {0.0};
    double loss = 0.0;

    assert(g->labels != NULL);
    for (size_t j = 0; j < g->classes; j++) {
        const float weight = class_weight(g, j);
        float *out = g->delta + j * g->stride;

        for (size_t i = 0; i < g->count; i++) {
            const float wanted = weight * (rest * target(g, j, i) + spread);

            out[i] = g->output[j * g->stride + i] - largest[i];
            outputs[i] += (double)(wanted * out[i]);
            totals[i] += (double)wanted;
        }
        kernels->exponential(out, g->count);
        for (size_t i = 0; i < g->count; i++)
            sums[i] += (double)out[i];
    }
    for (size_t i = 0; g->class_weights == NULL && i < g->count; i++)
        totals[i] = 1.0; /* without the rounding of the smoothed targets */
    for (size_t j = 0; j < g->classes; j++) {
        const float weight = class_weight(g, j);

        for (size_t i = 0; i < g->count; i++) {
            float *delta = &g->delta[j * g->stride + i];

            *delta =
                *delta * (float)(totals[i] / sums[i]) - weight * (rest * target(g, j, i) + spread);
        }
    }
    for (size_t i = 0; i < g->count; i++)
        loss += totals[i] * elementary_log(sums[i]) - outputs[i];
    return loss;
}

/* The others look at one output z and its target t at a time. */
typedef double one_fn(double z, double t, double value, double *slope);

static double square(double z, double t, double value, double *slope)
{
    (void)value;
    *slope = 2.0 * (z - t);
    return (z - t) * (z - t);
}

static double huber(double z, double t, double value, double *slope)
{
    const double bend = value == 0.0 ? 1.0 : value;
    const double distance = z < t ? t - z : z - t;

    *slope = z - t;
    if (distance <= bend)
        return 0.5 * distance * distance;
    *slope = z < t ? -bend : bend;
    return bend * (distance - 0.5 * bend);
}

/* log(1 + exp z) - t z, where exp does not overflow. */
static double binary(double z, double t, double value, double *slope)
{
    const double small = (double)approx_exp((float)(z < 0.0 ? z : -z));

    (void)value;
    *slope = (z < 0.0 ? small : 1.0) / (1.0 + small) - t;
    return (z < 0.0 ? 0.0 : z) - t * z + elementary_log(1.0 + small);
}

static double sample_weight(const struct group *g, size_t i)
{
    if (g->class_weights == NULL)
        return 1.0;
    return (double)g->class_weights[g->targets != NULL ? g->targets[i] > 0.5f : g->labels[i]];
}

static double mean(const struct group *g, one_fn *one)
{
    double loss = 0.0;

    for (size_t i = 0; i < g->count; i++) {
        const double share = sample_weight(g, i) / (double)g->classes;
        double sum = 0.0;

        for (size_t j = 0; j < g->classes; j++) {
            const size_t at = j * g->stride + i;
            const float wanted = g->targets != NULL ? g->targets[at] : target(g, j, i);
            double slope;

            sum += one((double)g->output[at], (double)wanted, g->value, &slope);
            g->delta[at] = (float)(slope * share);
        }
        loss += sum * share;
    }
    return loss;
}

static double loss_of(enum nn_loss_kind kind, const struct group *g, const float largest[LANES])
{
    switch (kind) {
    case NN_MSE:
        return mean(g, square);
    case NN_BCE:
        return mean(g, binary);
    case NN_HUBER:
        return mean(g, huber);
    case NN_CROSS_ENTROPY:
    case NN_LOSSES:
        break;
    }
    return cross_entropy(g, largest);
}

void loss_gradient(const struct nn_loss *loss, const struct loss_input *input,
                   struct nn_result *result)
{
    struct nn_result r = {.count = input->count};

    for (size_t first = 0; first < input->count; first += LANES) {
        const size_t left = input->count - first;
        const struct group g = {.value = loss->value,
                                .output = input->output + first,
                                .delta = input->delta + first,
                                .labels = input->targets ? NULL : input->labels + first,
                                .targets = input->targets ? input->targets + first : NULL,
                                .class_weights = input->class_weights,
                                .stride = input->count,
                                .count = left < LANES ? left : LANES,
                                .classes = input->classes};
        float largest[LANES];
        uint32_t at[LANES];

        find_largest(&g, largest, at);
        if (g.targets == NULL)
            r.correct += count_correct(&g, at);
        else if (loss->kind == NN_BCE)
            r.correct += count_sides(&g);
        r.loss += loss_of(loss->kind, &g, largest);
    }
    r.finite = isfinite(r.loss);
    *result = r;
}
