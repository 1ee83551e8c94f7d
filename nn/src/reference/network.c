/* SPDX-License-Identifier: MIT */
/*
 * Takes a leaf through the steps of the plan, and adds the leaves of a step.
 *
 * Nothing is computed together here.  Fusion changes bits only through what it does to the order:
 * a max pool moves before the activation of its convolution, the convolution leaves out what that
 * pool does not read, and a step counts as one reader of its inputs.
 */
#include "../model/model.h"
#include "layer.h"
#include "loss.h"
#include "reference.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { STEP_LAYERS_MAX = 7 }; /* a node and its tail */

/* A flatten is no step. */
static const struct layer *const layers[NN_KINDS] = {
    [NN_DENSE] = &reference_dense,           [NN_CONV] = &reference_conv,
    [NN_MAX_POOL] = &reference_max_pool,     [NN_AVG_POOL] = &reference_avg_pool,
    [NN_GLOBAL_POOL] = &reference_avg_pool,  [NN_RELU] = &reference_activation,
    [NN_LEAKY_RELU] = &reference_activation, [NN_SIGMOID] = &reference_activation,
    [NN_TANH] = &reference_activation,       [NN_GELU] = &reference_activation,
    [NN_SILU] = &reference_activation,       [NN_SOFTMAX] = &reference_softmax,
    [NN_DROPOUT] = &reference_dropout,       [NN_BATCH_NORM] = &reference_batch_norm,
    [NN_LAYER_NORM] = &reference_layer_norm, [NN_ADD] = &reference_add,
    [NN_CONCAT] = &reference_concat,         [NN_NORMALIZE] = &reference_normalize,
};

struct step_pass {
    struct layer_pass layers[STEP_LAYERS_MAX];
    size_t count;
    float *dy; /* the gradient by its output; NULL until a reader has given one */
};

struct leaf {
    const struct nn_model *model;
    const float *weights;
    const struct nn_batch *batch;
    bool is_training;
    struct step_pass *steps;
};

/* Of a step, or of NODE_SAMPLE. */
static const float *output_of(const struct leaf *leaf, int32_t step)
{
    if (step < 0)
        return step == NODE_SAMPLE ? leaf->batch->x : NULL;
    return leaf->steps[step].layers[leaf->steps[step].count - 1].y;
}

static size_t floats_of(const struct leaf *leaf, int32_t step)
{
    const struct nn_model *model = leaf->model;

    return (step < 0 ? model->inputs : shape_size(model->plan.steps[step].out)) *
           leaf->batch->count;
}

/* ---------- forward ---------- */

static void forward_step(struct leaf *leaf, uint32_t idx)
{
    const struct plan_step *step = &leaf->model->plan.steps[idx];
    const struct tail *tail = &step->tail;
    const struct node *const nodes[STEP_LAYERS_MAX] = {
        step->node, tail->pool,           tail->norm,     tail->activation,
        tail->add,  tail->add_activation, tail->last_pool};
    struct step_pass *done = &leaf->steps[idx];
    /* Frozen layers that the backward pass does not reach compute as in an evaluation. */
    struct layer_pass pass = {
        .pool = tail->pool,
        .batch = leaf->batch,
        .count = leaf->batch->count,
        .floats = floats_of(leaf, step->input[0]),
        .is_training = leaf->is_training && (step->trains || !step->node->frozen),
        .x = {output_of(leaf, step->input[0]), output_of(leaf, step->input[1])}};

    for (size_t i = 0; i < STEP_LAYERS_MAX; i++) {
        if (nodes[i] == NULL)
            continue;
        pass.node = nodes[i];
        pass.weights = pass.node->frozen ? leaf->model->constants : leaf->weights;
        if (!kind_is_pointwise(pass.node->layer.kind))
            pass.floats = shape_size(pass.node->out) * pass.count;
        pass.y = zeros(pass.floats);
        layers[pass.node->layer.kind]->forward(&pass);
        done->layers[done->count++] = pass;
        pass.x[0] = pass.y;
    }
}

/* Returns the outputs, which live until leaf_free. */
static const float *forward(struct leaf *leaf)
{
    const uint32_t steps = leaf->model->plan.count;

    leaf->steps = calloc(steps, sizeof *leaf->steps);
    assert(leaf->steps != NULL);
    for (uint32_t i = 0; i < steps; i++)
        forward_step(leaf, i);
    return output_of(leaf, (int32_t)steps - 1);
}

static void leaf_free(struct leaf *leaf)
{
    for (uint32_t i = 0; i < leaf->model->plan.count; i++) {
        for (size_t k = 0; k < leaf->steps[i].count; k++)
            nn_floats_free(leaf->steps[i].layers[k].y);
        nn_floats_free(leaf->steps[i].dy);
    }
    free(leaf->steps);
}

/* ---------- backward ---------- */

/* Adds a reader's gradient to that of the step's output, and frees it. */
static void give_gradient(struct leaf *leaf, int32_t step, float *dx)
{
    if (step >= 0 && leaf->steps[step].dy == NULL) {
        leaf->steps[step].dy = dx;
        return;
    }
    for (size_t i = 0; step >= 0 && i < floats_of(leaf, step); i++)
        leaf->steps[step].dy[i] += dx[i];
    nn_floats_free(dx);
}

static void backward_step(struct leaf *leaf, uint32_t idx, float *grad)
{
    const struct plan_step *step = &leaf->model->plan.steps[idx];
    struct step_pass *done = &leaf->steps[idx];
    float *second_dx = step->input[1] == NODE_NONE ? NULL : zeros(floats_of(leaf, step->input[1]));
    float *dy = done->dy;

    done->dy = NULL;
    for (size_t i = done->count; i-- > 0;) {
        struct layer_pass pass = done->layers[i];

        pass.dy = dy;
        pass.dx[0] = zeros(i > 0 ? done->layers[i - 1].floats : floats_of(leaf, step->input[0]));
        pass.dx[1] = second_dx;
        pass.grad = pass.node->frozen ? NULL : grad;
        layers[pass.node->layer.kind]->backward(&pass);
        nn_floats_free(dy);
        dy = pass.dx[0];
    }
    give_gradient(leaf, step->input[0], dy);
    give_gradient(leaf, step->input[1], second_dx);
}

static struct nn_result leaf_gradient(const struct nn_model *model, const float *weights,
                                      const struct nn_batch *batch, float *grad)
{
    struct leaf leaf = {.model = model, .weights = weights, .batch = batch, .is_training = true};
    const float *outputs = forward(&leaf);
    float *dy = leaf.steps[model->plan.count - 1].dy = zeros(model->outputs * batch->count);
    struct nn_result result = reference_loss(model, batch, outputs, dy);

    for (uint32_t i = model->plan.count; i-- > 0;) {
        if (model->plan.steps[i].trains)
            backward_step(&leaf, i, grad);
    }
    for (size_t i = 0; i < model->parameters; i++)
        result.finite = result.finite && isfinite(grad[i]);
    leaf_free(&leaf);
    return result;
}

/* ---------- reference.h ---------- */

/* The tree splits its leaves after the largest power of two that is below their number. */
/* NOLINTNEXTLINE(misc-no-recursion): it is as deep as the tree. */
void reference_gradient(const struct nn_model *model, const float *weights,
                        const struct nn_batch *leaves, size_t count, float *grad,
                        struct nn_result *results)
{
    size_t left = 1;

    assert(count >= 1);
    if (count == 1) {
        *results = leaf_gradient(model, weights, leaves, grad);
        return;
    }
    while (2 * left < count)
        left *= 2;
    float *right_sum = zeros(model->parameters);

    reference_gradient(model, weights, leaves, left, grad, results);
    reference_gradient(model, weights, leaves + left, count - left, right_sum, results + left);
    for (size_t i = 0; i < model->parameters; i++)
        grad[i] += right_sum[i];
    nn_floats_free(right_sum);
}

struct nn_result reference_evaluate(const struct nn_model *model, const float *weights,
                                    const struct nn_batch *batch, float *outputs)
{
    const size_t floats = model->outputs * batch->count;
    struct leaf leaf = {.model = model, .weights = weights, .batch = batch};
    float *dy = zeros(floats);

    memcpy(outputs, forward(&leaf), floats * sizeof *outputs);
    const struct nn_result result = reference_loss(model, batch, outputs, dy);

    nn_floats_free(dy);
    leaf_free(&leaf);
    return result;
}

/* A prediction has the bits of an evaluation among other samples.  So the sample gets a copy as
 * its neighbour, because dense layers would add up a lone one in lanes. */
void reference_predict(const struct nn_model *model, const float *weights, const float *sample,
                       float *outputs)
{
    float *pair = zeros(2 * model->inputs);
    const struct nn_batch batch = {.x = pair, .count = 2};
    struct leaf leaf = {.model = model, .weights = weights, .batch = &batch};

    for (size_t i = 0; i < model->inputs; i++)
        pair[2 * i] = pair[2 * i + 1] = sample[i];
    const float *both = forward(&leaf);

    for (size_t i = 0; i < model->outputs; i++)
        outputs[i] = both[2 * i];
    leaf_free(&leaf);
    nn_floats_free(pair);
}
