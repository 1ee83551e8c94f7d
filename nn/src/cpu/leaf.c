/* SPDX-License-Identifier: MIT */
/*
 * One leaf, forward and backward, as the plan says.  A scratch belongs to one thread; all its
 * memory is taken when it is opened.
 */
#include "arena.h"
#include "kernels/kernels.h"
#include "kernels/tiles.h"
#include "nn/internal/inference.h"
#include "ops/dense.h"
#include "ops/loss.h"
#include "ops/split.h"
#include "packed.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

/* Inference halves its slices until the arena is this small, or they no longer fill a vector. */
enum { INFERENCE_FLOATS = 4 << 20, SLICE_SAMPLES_MIN = 8 };

/* A backward pass between calls of nn_backward. */
struct progress {
    const float *weights;
    struct nn_batch batch;
    struct nn_packed *packed;
    struct nn_result result;
    uint32_t step; /* the last one done */
    bool owes_dx;  /* that step has not yet computed the gradient by its input */
    size_t first;  /* parameters from here on are packed */
    int bad;       /* the last layer whose gradient is not finite; -1: none */
};

/* For evaluating more samples than the arena holds. */
struct slices {
    size_t samples_max;
    float *x;               /* of one slice */
    float *outputs, *delta; /* (outputs, samples) */
};

struct nn_scratch {
    struct progress progress;
    const struct nn_model *model;
    size_t samples_max;
    bool infers_only;
    struct layout layout;
    float *arena; /* followed by the workspace */
    const struct nn_pool *pool;
    struct slices slices;
    const float *last_outputs;
    float *outputs; /* for nn_infer where a softmax is last, followed by its scratch; or NULL */
};

static void lay_out_inference(struct nn_scratch *scratch)
{
    for (;; scratch->samples_max /= 2) {
        arena_lay_out_inference(&scratch->layout, &scratch->model->plan, scratch->samples_max);
        if (scratch->layout.floats <= INFERENCE_FLOATS ||
            scratch->samples_max / 2 < SLICE_SAMPLES_MIN)
            return;
    }
}

static int open_scratch(struct nn_scratch **out, const struct nn_model *model, size_t samples_max,
                        bool infers_only)
{
    assert(samples_max >= 1);

    struct nn_scratch *scratch = calloc(1, sizeof *scratch);
    if (scratch == NULL || samples_max > SIZE_MAX / sizeof(float) / GRAPH_VALUES_MAX / 4) {
        free(scratch);
        return NN_ENOMEM;
    }
    scratch->model = model;
    scratch->samples_max = samples_max;
    scratch->infers_only = infers_only;
    if (infers_only)
        lay_out_inference(scratch);
    else
        arena_lay_out(&scratch->layout, &model->plan, samples_max);
    scratch->arena =
        nn_floats(scratch->layout.floats + arena_workspace(&model->plan, scratch->samples_max));
    if (model->plan.fuses_last)
        scratch->outputs = nn_floats((model->outputs + 2 * PARTIAL_SUMS) * samples_max);
    if (scratch->arena == NULL || (model->plan.fuses_last && scratch->outputs == NULL) ||
        nn_scratch_reserve_evaluation(scratch, samples_max) < 0) {
        nn_scratch_free(scratch);
        return NN_ENOMEM;
    }
    *out = scratch;
    return 0;
}

int nn_scratch_open(struct nn_scratch **out, const struct nn_model *model, size_t samples_max)
{
    return open_scratch(out, model, samples_max, false);
}

int nn_scratch_open_inference(struct nn_scratch **out, const struct nn_model *model,
                              size_t samples_max)
{
    return open_scratch(out, model, samples_max, true);
}

void nn_scratch_free(struct nn_scratch *scratch)
{
    if (scratch == NULL)
        return;
    nn_floats_release(scratch->arena, scratch->infers_only ? scratch->layout.floats : 0);
    nn_floats_free(scratch->outputs);
    nn_floats_free(scratch->slices.x);
    free(scratch);
}

int nn_pool_open(struct nn_pool **out, const struct nn_model *model, size_t samples_max,
                 const struct nn_pool_config *config)
{
    struct nn_pool *pool = calloc(1, sizeof *pool);

    if (pool == NULL)
        return NN_ENOMEM;
    pool->config = *config;
    pool->workspace_size = arena_workspace(&model->plan, samples_max);
    pool->workspaces = nn_floats(config->threads * pool->workspace_size);
    if (pool->workspaces == NULL) {
        free(pool);
        return NN_ENOMEM;
    }
    *out = pool;
    return 0;
}

void nn_pool_free(struct nn_pool *pool)
{
    if (pool != NULL)
        nn_floats_free(pool->workspaces);
    free(pool);
}

void nn_scratch_use_pool(struct nn_scratch *scratch, const struct nn_pool *pool)
{
    assert(pool->workspace_size >= arena_workspace(&scratch->model->plan, scratch->samples_max));
    scratch->pool = pool;
}

int nn_scratch_reserve_evaluation(struct nn_scratch *scratch, size_t samples)
{
    const size_t inputs = whole_lines(scratch->model->inputs * scratch->samples_max);
    const size_t outputs = whole_lines(scratch->model->outputs * samples);

    if (samples <= scratch->samples_max)
        return 0;
    assert(scratch->samples_max >= 3);
    assert(scratch->slices.x == NULL);
    float *x = samples > UINT32_MAX ? NULL : nn_floats(inputs + 2 * outputs);

    if (x == NULL)
        return NN_ENOMEM;
    scratch->slices = (struct slices){samples, x, x + inputs, x + inputs + outputs};
    return 0;
}

static const float *output_of(const struct nn_scratch *scratch, const struct nn_batch *batch,
                              int32_t step)
{
    if (step < 0)
        return step == NODE_SAMPLE ? batch->x : NULL;
    return scratch->arena + scratch->layout.y[step];
}

static float *dy_of(const struct nn_scratch *scratch, size_t step, size_t count)
{
    return scratch->arena + scratch->layout.dy[step] +
           scratch->layout.shortcuts[step].dy_skip * count;
}

static uint8_t *signs_of(const struct nn_scratch *scratch, size_t step)
{
    if (scratch->infers_only || !scratch->layout.shortcuts[step].keeps_signs)
        return NULL;
    return (uint8_t *)(scratch->arena + scratch->layout.signs[step]);
}

static struct op_pass pass_of(const struct nn_scratch *scratch, const float *weights,
                              const struct nn_batch *batch, uint32_t idx)
{
    const struct plan_step *step = &scratch->model->plan.steps[idx];

    return (struct op_pass){
        .node = step->node,
        .tail = step->tail,
        .count = batch->count,
        .batch = batch,
        .weights = step->node->frozen ? scratch->model->constants : weights,
        .x = {output_of(scratch, batch, step->input[0]), output_of(scratch, batch, step->input[1])},
        .y = scratch->arena + scratch->layout.y[idx],
        .keep = scratch->arena + scratch->layout.keep[idx],
        .workspace = scratch->arena + scratch->layout.floats,
        .threads = scratch->pool,
        .signs = signs_of(scratch, idx),
        .scratch = scratch->arena + scratch->layout.forward[idx]};
}

static const float *forward_step(struct nn_scratch *scratch, const float *weights,
                                 const struct nn_batch *batch, uint32_t idx, bool training)
{
    const struct plan_step *step = &scratch->model->plan.steps[idx];
    struct op_pass pass = pass_of(scratch, weights, batch, idx);

    /* A frozen step that the backward pass does not reach need not keep anything for it. */
    pass.training = training && (step->trains || !step->node->frozen);
    op_of(step->node)->forward(&pass);
    return pass.y;
}

/* The output of the last layer, before the softmax of a model that ends in one. */
static const float *forward(struct nn_scratch *scratch, const float *weights,
                            const struct nn_batch *batch, bool training)
{
    const float *y = NULL;

    assert(batch->count >= 1);
    assert(scratch->model->whole == NULL || scratch->model->constants != NULL);
    assert(batch->count <= scratch->samples_max);
    for (uint32_t i = 0; i < scratch->model->plan.count; i++)
        y = forward_step(scratch, weights, batch, i, training);
    scratch->last_outputs = y;
    return y;
}

/* Outside training a sample's outputs do not depend on its neighbours, provided it has any: dense
 * layers add up a single sample in a different order. */
static const float *forward_slices(struct nn_scratch *scratch, const float *weights,
                                   const struct nn_batch *batch)
{
    const struct slices *slices = &scratch->slices;

    assert(batch->count <= slices->samples_max);
    for (size_t first = 0, count; first < batch->count; first += count) {
        count = size_min(batch->count - first, scratch->samples_max);
        count -= batch->count - first - count == 1;
        tiles_best()->copy(&(struct copy){slices->x, count, batch->x + first, batch->count,
                                          scratch->model->inputs, count});
        const float *y =
            forward(scratch, weights, &(struct nn_batch){.x = slices->x, .count = count}, false);

        tiles_best()->copy(&(struct copy){slices->outputs + first, batch->count, y, count,
                                          scratch->model->outputs, count});
    }
    scratch->last_outputs = slices->outputs;
    return slices->outputs;
}

static const float *class_weights(const struct nn_model *model, const struct nn_batch *batch)
{
    return model_weighs_samples(model, batch->targets != NULL) ? model->constants + model->frozen
                                                               : NULL;
}

/* Forward, and the loss with its gradient by the last output.  NN_EINVAL: the batch lacks what the
 * loss compares with, or the model an output for a label. */
static int forward_to_loss(struct nn_scratch *scratch, const float *weights,
                           const struct nn_batch *batch, bool training, struct nn_result *result)
{
    const struct nn_model *model = scratch->model;
    const bool sliced = !training && batch->count > scratch->samples_max;

    assert(!scratch->infers_only);
    if (batch->targets ? model->graph.loss.kind == NN_CROSS_ENTROPY : batch->labels == NULL)
        return NN_EINVAL;
    for (size_t i = 0; batch->targets == NULL && i < batch->count; i++)
        if (batch->labels[i] >= model->outputs)
            return NN_EINVAL;
    const struct loss_input input = {
        .output = sliced ? forward_slices(scratch, weights, batch)
                         : forward(scratch, weights, batch, training),
        .labels = batch->labels,
        .targets = batch->targets,
        .class_weights = class_weights(model, batch),
        .count = batch->count,
        .classes = model->outputs,
        .delta =
            sliced ? scratch->slices.delta : dy_of(scratch, model->plan.count - 1, batch->count),
    };

    loss_gradient(&model->graph.loss, &input, result);
    return 0;
}

static struct op_pass backward_pass_of(const struct nn_scratch *scratch, const float *weights,
                                       const struct nn_batch *batch, uint32_t idx)
{
    const struct layout *layout = &scratch->layout;
    const struct shortcuts *shortcuts = &layout->shortcuts[idx];
    const struct plan_step *step = &scratch->model->plan.steps[idx];
    struct op_pass pass = pass_of(scratch, weights, batch, idx);

    pass.training = true;
    pass.scratch = scratch->arena + layout->backward[idx];
    pass.dy = dy_of(scratch, idx, pass.count);
    for (int k = 0; k < 2; k++) {
        if (shortcuts->hands_on_dy[k])
            pass.dx[k] = pass.dy + shortcuts_dy_part(step, k) * pass.count;
        else if (step->adds_dx[k])
            pass.dx[k] = scratch->arena + layout->sum[k][idx];
        else if (step->needs_dx[k])
            pass.dx[k] = dy_of(scratch, (size_t)step->input[k], pass.count);
    }
    pass.dy_is_gated = shortcuts->dy_is_gated;
    if (shortcuts->gates_dx)
        pass.x_signs = signs_of(scratch, (size_t)step->input[0]);
    if (shortcuts->fuses_sum)
        pass.dx_total = dy_of(scratch, (size_t)step->input[0], pass.count);
    return pass;
}

struct addition {
    float *sum;
    const float *term;
};

static void add_part(const void *arg, struct part part)
{
    const struct addition *addition = arg;

    nn_add(addition->sum + part.first, addition->term + part.first, part.end - part.first);
}

/* An input that several steps read gets the sum of their gradients. */
static void accumulate_dx(struct nn_scratch *scratch, const struct op_pass *pass, uint32_t idx)
{
    const struct plan_step *steps = scratch->model->plan.steps, *step = &steps[idx];

    for (int k = scratch->layout.shortcuts[idx].fuses_sum ? 1 : 0; k < 2; k++) {
        if (!step->adds_dx[k])
            continue;
        const size_t count = shape_size(steps[step->input[k]].out) * pass->count;
        float *sum = dy_of(scratch, (size_t)step->input[k], pass->count);

        split(pass, count, count * COST_OF_VALUE, add_part, &(struct addition){sum, pass->dx[k]});
    }
}

static bool backward_step(struct nn_scratch *scratch, struct op_pass pass, float *grad,
                          uint32_t idx)
{
    pass.grad = grad;
    const bool finite = op_of(pass.node)->backward(&pass);

    accumulate_dx(scratch, &pass, idx);
    return finite;
}

/* The first layer whose output is not finite, or `otherwise`.  Goes forward once more. */
static int bad_layer(struct nn_scratch *scratch, const float *weights, const struct nn_batch *batch,
                     int otherwise)
{
    for (uint32_t i = 0; i < scratch->model->plan.count; i++) {
        const struct plan_step *step = &scratch->model->plan.steps[i];

        if (!nn_all_finite(forward_step(scratch, weights, batch, i, true),
                           shape_size(step->out) * batch->count))
            return (int)step->node->idx;
    }
    return otherwise;
}

int nn_gradient(struct nn_scratch *scratch, const float *weights, const struct nn_batch *batch,
                float *grad, struct nn_result *result)
{
    const struct plan *plan = &scratch->model->plan;
    struct nn_result r;
    int bad = -1;

    if (forward_to_loss(scratch, weights, batch, true, &r) < 0)
        return NN_EINVAL;
    for (uint32_t i = plan->count; i-- > plan->first_trained;) {
        if (plan->steps[i].trains &&
            !backward_step(scratch, backward_pass_of(scratch, weights, batch, i), grad, i) &&
            bad < 0)
            bad = (int)plan->steps[i].node->idx;
    }
    r.finite &= bad < 0;
    r.bad_layer = r.finite ? -1 : bad_layer(scratch, weights, batch, bad);
    *result = r;
    return 0;
}

int nn_evaluate(struct nn_scratch *scratch, const float *weights, const struct nn_batch *batch,
                struct nn_result *result)
{
    return forward_to_loss(scratch, weights, batch, false, result);
}

struct nn_result nn_inference_loss(const struct nn_model *model, const struct nn_batch *batch,
                                   const float *outputs, float *scratch)
{
    const size_t width = model->outputs;
    const struct loss_input input = {.output = scratch,
                                     .labels = batch->labels,
                                     .targets = batch->targets,
                                     .class_weights = class_weights(model, batch),
                                     .count = batch->count,
                                     .classes = width,
                                     .delta = scratch + width * batch->count};
    struct nn_result result;

    for (size_t i = 0; i < batch->count; i++) {
        assert(batch->targets || batch->labels[i] < width);
        for (size_t j = 0; j < width; j++)
            scratch[j * batch->count + i] = outputs[i * width + j];
    }
    loss_gradient(&model->graph.loss, &input, &result);
    return result;
}

const float *nn_infer(struct nn_scratch *scratch, const float *weights,
                      const struct nn_batch *batch)
{
    const struct graph *graph = &scratch->model->graph;
    const float *output = scratch->infers_only && batch->count > scratch->samples_max
                              ? forward_slices(scratch, weights, batch)
                              : forward(scratch, weights, batch, false);

    if (!scratch->model->plan.fuses_last)
        return output;
    const struct op *op = graph->loss.kind == NN_BCE ? &op_pointwise : &op_softmax;
    op->forward(
        &(struct op_pass){.node = &graph->nodes[graph->count - 1],
                          .count = batch->count,
                          .x = {output},
                          .y = scratch->outputs,
                          .scratch = scratch->outputs + scratch->model->outputs * batch->count});
    return scratch->outputs;
}

const float *nn_outputs(const struct nn_scratch *scratch)
{
    return scratch->last_outputs;
}

int nn_forward(struct nn_scratch *scratch, const float *weights, const struct nn_batch *batch,
               struct nn_packed *packed)
{
    struct progress progress = {.weights = weights,
                                .batch = *batch,
                                .packed = packed,
                                .step = scratch->model->plan.count,
                                .first = scratch->model->parameters,
                                .bad = -1};

    assert(packed->model == scratch->model);
    assert(batch->count <= packed->samples_max);
    if (forward_to_loss(scratch, weights, batch, true, &progress.result) < 0)
        return NN_EINVAL;
    packed->samples = batch->count;
    scratch->progress = progress;
    return 0;
}

/* A factored layer postpones dx, so that its gradient can be read sooner. */
static bool pack_step(struct nn_scratch *scratch, uint32_t idx)
{
    struct progress *progress = &scratch->progress;
    struct op_pass pass = backward_pass_of(scratch, progress->weights, &progress->batch, idx);
    struct node node = *pass.node, norm;
    const size_t first = node.at.weight;

    if (!node_is_trained(&node))
        return backward_step(scratch, pass, NULL, idx);
    const struct packed_tensor *to = packed_weight(progress->packed, &node);

    progress->first = first;
    if (to->factored != NULL) {
        progress->owes_dx = pass.dx[0] != NULL;
        return dense_factor(&pass, to->floats, node.layer.no_bias ? NULL : to[1].floats);
    }
    /* An op indexes weights and gradient alike, so both start at this node's first tensor. */
    node.at = places_from(node.at, first);
    if (pass.tail.norm != NULL) {
        norm = *pass.tail.norm;
        norm.at = places_from(norm.at, first);
        pass.tail.norm = &norm;
    }
    pass.node = &node;
    pass.weights += first;
    return backward_step(scratch, pass, to->floats, idx);
}

void nn_backward(struct nn_scratch *scratch, size_t first, struct nn_result *result)
{
    struct progress *progress = &scratch->progress;

    assert(progress->packed != NULL);
    while (progress->first > first) {
        if (progress->owes_dx) {
            const struct op_pass pass =
                backward_pass_of(scratch, progress->weights, &progress->batch, progress->step);

            dense_input_gradient(&pass);
            accumulate_dx(scratch, &pass, progress->step);
            progress->owes_dx = false;
        }
        const struct plan_step *step = &scratch->model->plan.steps[--progress->step];

        if (step->trains && !pack_step(scratch, progress->step) && progress->bad < 0)
            progress->bad = (int)step->node->idx;
    }
    if (first > 0)
        return;
    *result = progress->result;
    result->finite &= progress->bad < 0;
    result->bad_layer =
        result->finite ? -1
                       : bad_layer(scratch, progress->weights, &progress->batch, progress->bad);
    progress->packed = NULL;
}
