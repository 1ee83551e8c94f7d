/* SPDX-License-Identifier: MIT */
/* The sums over a sample's outputs go class after class, in double. */
#include "loss.h"

#include "../formulas/approx.h"
#include "../formulas/loss_terms.h"
#include "../model/model.h"
#include "../model/orders.h"

#include <assert.h>
#include <math.h>
#include <stdlib.h>

/* Class c is at c * stride in each array. */
struct sample {
    struct nn_loss loss;
    size_t classes, stride;
    const float *z;
    float *dz;
    const float *targets; /* NULL: it has a label */
    uint32_t label;
    const float *class_weights; /* or NULL */
};

static float target_of(const struct sample *s, size_t c)
{
    return s->targets != NULL ? s->targets[c * s->stride] : c == s->label ? 1.0f : 0.0f;
}

static size_t first_largest(const struct sample *s)
{
    size_t largest = 0;

    for (size_t c = 1; c < s->classes; c++) {
        if (s->z[c * s->stride] > s->z[largest * s->stride])
            largest = c;
    }
    return largest;
}

static bool is_correct(const struct sample *s)
{
    if (s->targets == NULL)
        return first_largest(s) == s->label;
    for (size_t c = 0; c < s->classes; c++) {
        if ((s->z[c * s->stride] > 0.0f) != (target_of(s, c) > 0.5f))
            return false;
    }
    return s->loss.kind == NN_BCE;
}

/* Never fused, even with fast math. */
static float exponential(float x)
{
    approx_exp(&x);
    return x;
}

/* ---------- cross-entropy ---------- */

static float smoothed_target(const struct sample *s, size_t c)
{
    const float spread = (float)(s->loss.value / (double)s->classes);
    const float target = (float)(1.0 - s->loss.value) * target_of(s, c) + spread;

    return s->class_weights != NULL ? s->class_weights[c] * target : target;
}

/* (sum of t) log (sum of exp z) - sum of t z, after the largest z is subtracted from all. */
static double cross_entropy(const struct sample *s)
{
    const float largest = s->z[first_largest(s) * s->stride];
    double powers = 0.0, matches = 0.0, targets = 0.0;

    for (size_t c = 0; c < s->classes; c++) {
        const float shifted = s->z[c * s->stride] - largest;

        powers += (double)exponential(shifted);
        matches += (double)(smoothed_target(s, c) * shifted);
        targets += (double)smoothed_target(s, c);
    }
    const double weight = s->class_weights != NULL ? targets : 1.0;
    const float scale = (float)(weight / powers);

    for (size_t c = 0; c < s->classes; c++)
        s->dz[c * s->stride] =
            exponential(s->z[c * s->stride] - largest) * scale - smoothed_target(s, c);
    return weight * logarithm(powers) - matches;
}

/* ---------- MSE, Huber and BCE ---------- */

static struct loss_term term_of(const struct sample *s, size_t c)
{
    const float z = s->z[c * s->stride];
    const double target = (double)target_of(s, c);

    if (s->loss.kind == NN_MSE)
        return squared_term((double)z, target);
    if (s->loss.kind == NN_HUBER)
        return huber_term((double)z, target, s->loss.value);
    return binary_term((double)z, target, (double)exponential(-fabsf(z)));
}

static double mean_of_terms(const struct sample *s)
{
    const size_t class_idx = s->targets != NULL ? s->targets[0] > 0.5f : s->label;
    const double weight = s->class_weights != NULL ? (double)s->class_weights[class_idx] : 1.0;
    const double share = weight / (double)s->classes;
    double sum = 0.0;

    for (size_t c = 0; c < s->classes; c++) {
        const struct loss_term term = term_of(s, c);

        sum += term.loss;
        s->dz[c * s->stride] = (float)(term.slope * share);
    }
    return sum * share;
}

/* ---------- a leaf ---------- */

/* Targets count as classes only if they are one yes or no. */
static const float *class_weights_of(const struct nn_model *model, const struct nn_batch *batch)
{
    const bool is_binary = model->outputs == 1 && model->graph.loss.kind == NN_BCE;

    if (model->weighted_classes == 0 || (batch->targets != NULL && !is_binary))
        return NULL;
    return model->constants + model->frozen;
}

struct nn_result reference_loss(const struct nn_model *model, const struct nn_batch *batch,
                                const float *outputs, float *dy)
{
    struct nn_result result = {.count = batch->count, .bad_layer = -1};
    struct sample s = {.loss = model->graph.loss,
                       .classes = model->outputs,
                       .stride = batch->count,
                       .class_weights = class_weights_of(model, batch)};
    double *losses = calloc(batch->count, sizeof *losses);

    assert(losses != NULL);
    for (size_t i = 0; i < batch->count; i++) {
        s.z = outputs + i;
        s.dz = dy + i;
        s.targets = batch->targets != NULL ? batch->targets + i : NULL;
        s.label = batch->targets != NULL ? 0 : batch->labels[i];
        losses[i] = s.loss.kind == NN_CROSS_ENTROPY ? cross_entropy(&s) : mean_of_terms(&s);
        result.correct += is_correct(&s);
    }
    result.loss = add_losses(0.0, losses, batch->count);
    result.finite = isfinite(result.loss);
    free(losses);
    return result;
}
