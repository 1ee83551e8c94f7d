/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: a pass alternates between two kinds of parallel loop.  The product of a large dense layer
 * is one loop over panels (dense_panels.h).  All that lies between two such products is a stage: a
 * loop over the leaves, which runs the ordinary ops.  The last stage of the forward pass also
 * computes the loss and starts the backward pass, while the leaf is in the cache.
 */
#include "nn/internal/group.h"

#include "ops/dense.h"
#include "ops/dense_panels.h"
#include "ops/loss.h"
#include "ops/split.h"
#include "packed.h"

#include <assert.h>
#include <stdlib.h>

/* A smaller weight stays in the cache from leaf to leaf. */
enum { LARGE_WEIGHTS = 160 * 1024 };

/* Offsets in the floats of a leaf.  A layer with factors has its dy among those. */
struct offsets {
    size_t y[GRAPH_NODES_MAX], keep[GRAPH_NODES_MAX], dy[GRAPH_NODES_MAX];
    size_t scratch, masks, floats;
};

struct leaf {
    float *floats;
    struct nn_batch batch;
    struct nn_result result;
    int bad; /* the last layer whose gradient is not finite; -1: none */
};

struct nn_group {
    const struct nn_model *model;
    size_t samples_max;
    const struct nn_pool *pool;
    struct offsets offsets;
    struct leaf *leaves;
    struct dense_leaf *operands; /* of the next product, one for each leaf */
    size_t reserved;
    /* the pass at hand */
    const float *weights;
    struct nn_packed *const *packed;
    size_t count;
    size_t step; /* the last that the backward pass has done, except for a large layer's dx */
};

/* A stage runs the steps `forward`, then the loss if they end the plan, then the steps `backward`
 * from the last to the first. */
struct stage {
    const struct nn_group *group;
    bool is_forward;
    struct range forward, backward;
};

static bool is_large(const struct plan_step *step, size_t samples)
{
    const struct node *node = step->node;

    return step->node->layer.kind == NN_DENSE &&
           node->layer.units * shape_size(node->in) >= LARGE_WEIGHTS &&
           dense_factors_are_smaller(node, samples);
}

/* A group gives a step one input, and no workspace. */
static bool can_run(const struct plan_step *step)
{
    const struct op *op = op_of(step->node);
    const bool has_window = op == &op_conv || op == &op_max_pool || op == &op_avg_pool;

    return !has_window && step->tail.last_pool == NULL && step->input[1] == NODE_NONE;
}

bool nn_group_suits(const struct nn_model *model, size_t samples_max)
{
    const struct plan *plan = &model->plan;
    bool has_large = false;

    for (int32_t i = 0; i < (int32_t)plan->count; i++) {
        const struct plan_step *step = &plan->steps[i];

        if (!can_run(step) || step->input[0] != (i == 0 ? NODE_SAMPLE : i - 1))
            return false;
        has_large |= is_large(step, samples_max);
    }
    return has_large && plan->first_trained < plan->count && samples_max > 1 &&
           samples_max <= PANELS_SAMPLES_MAX;
}

static bool has_factors(const struct plan_step *step, size_t samples)
{
    return step->node->layer.kind == NN_DENSE && !step->node->frozen &&
           dense_factors_are_smaller(step->node, samples);
}

static size_t take(struct offsets *offsets, size_t floats)
{
    const size_t first = offsets->floats;

    offsets->floats += whole_lines(floats);
    return first;
}

static void lay_out(struct offsets *out, const struct plan *plan, size_t samples)
{
    size_t scratch = 0, masks = 0;

    out->floats = 0;
    for (uint32_t i = 0; i < plan->count; i++) {
        const struct plan_step *step = &plan->steps[i];
        const struct op *op = op_of(step->node);
        const size_t floats = shape_size(step->out) * samples;
        const bool owns_dy = step->trains && !has_factors(step, samples);

        out->y[i] = take(out, floats);
        out->keep[i] = take(out, op->keep ? op->keep(step->node, &step->tail, samples) : 0);
        out->dy[i] = take(out, owns_dy ? floats : 0);
        if (is_large(step, samples))
            masks = size_max(masks, dense_masks_count(step->node, samples));
        else if (op->scratch != NULL)
            scratch = size_max(scratch, op->scratch(step->node, &step->tail, samples));
    }
    out->scratch = take(out, scratch);
    out->masks = take(out, masks * sizeof(uint64_t) / sizeof(float));
}

size_t nn_group_leaf_bytes(const struct nn_model *model, size_t samples_max)
{
    struct offsets offsets;

    lay_out(&offsets, &model->plan, samples_max);
    return offsets.floats * sizeof(float) + sizeof(struct leaf) + sizeof(struct dense_leaf);
}

int nn_group_open(struct nn_group **out, const struct nn_model *model, size_t samples_max,
                  const struct nn_pool *pool)
{
    assert(nn_group_suits(model, samples_max));
    struct nn_group *group = calloc(1, sizeof *group);

    if (group == NULL)
        return NN_ENOMEM;
    group->model = model;
    group->samples_max = samples_max;
    group->pool = pool;
    lay_out(&group->offsets, &model->plan, samples_max);
    *out = group;
    return 0;
}

void nn_group_free(struct nn_group *group)
{
    if (group == NULL)
        return;
    for (size_t i = 0; i < group->reserved; i++)
        nn_floats_free(group->leaves[i].floats);
    free(group->leaves);
    free(group->operands);
    free(group);
}

int nn_group_reserve(struct nn_group *group, size_t leaves)
{
    if (leaves <= group->reserved)
        return 0;
    struct dense_leaf *operands = realloc(group->operands, leaves * sizeof *operands);

    if (operands == NULL)
        return NN_ENOMEM;
    group->operands = operands;
    struct leaf *grown = realloc(group->leaves, leaves * sizeof *grown);

    if (grown == NULL)
        return NN_ENOMEM;
    group->leaves = grown;
    for (; group->reserved < leaves; group->reserved++) {
        grown[group->reserved].floats = nn_floats(group->offsets.floats);
        if (grown[group->reserved].floats == NULL)
            return NN_ENOMEM;
    }
    return 0;
}

/* ---------- one leaf ---------- */

static float *dy_of(const struct nn_group *group, size_t leaf, size_t idx)
{
    const struct plan_step *step = &group->model->plan.steps[idx];

    if (!has_factors(step, group->samples_max))
        return group->leaves[leaf].floats + group->offsets.dy[idx];
    return dense_factors_dy(step->node, packed_weight(group->packed[leaf], step->node)->floats,
                            group->leaves[leaf].batch.count);
}

static struct op_pass pass_of(const struct nn_group *group, size_t leaf, size_t idx)
{
    const struct plan_step *step = &group->model->plan.steps[idx];
    const struct offsets *offsets = &group->offsets;
    const struct nn_batch *batch = &group->leaves[leaf].batch;
    float *floats = group->leaves[leaf].floats;

    return (struct op_pass){.node = step->node,
                            .tail = step->tail,
                            .count = batch->count,
                            .batch = batch,
                            .training = step->trains || !step->node->frozen,
                            .weights =
                                step->node->frozen ? group->model->constants : group->weights,
                            .x = {idx == 0 ? batch->x : floats + offsets->y[idx - 1]},
                            .y = floats + offsets->y[idx],
                            .keep = floats + offsets->keep[idx],
                            .scratch = floats + offsets->scratch,
                            .threads = group->pool,
                            .dy = dy_of(group, leaf, idx),
                            .dx = {step->needs_dx[0] ? dy_of(group, leaf, idx - 1) : NULL}};
}

/* Also packs x for the weight's gradient, while x is in the cache. */
static void prepare_product(const struct nn_group *group, size_t leaf, size_t idx,
                            enum dense_product product)
{
    void *masks = group->leaves[leaf].floats + group->offsets.masks;
    const struct op_pass *pass = &group->operands[leaf].pass;

    group->operands[leaf] = (struct dense_leaf){.pass = pass_of(group, leaf, idx), .masks = masks};
    dense_mark(&group->operands[leaf], product);
    if (product == DENSE_OUTPUT && !pass->node->frozen)
        dense_factor_x(pass, packed_weight(group->packed[leaf], pass->node)->floats);
}

static void compute_loss(const struct nn_group *group, size_t leaf)
{
    const struct nn_model *model = group->model;
    const struct nn_batch *batch = &group->leaves[leaf].batch;
    const struct op_pass last = pass_of(group, leaf, model->plan.count - 1);
    /* Targets are classes only if they are one yes or no. */
    const bool has_classes = batch->targets == NULL || model->weighted_classes > model->outputs;
    const bool is_weighted = model->weighted_classes > 0 && has_classes;

    assert(batch->targets == NULL || model->graph.loss.kind != NN_CROSS_ENTROPY);
    for (size_t i = 0; batch->targets == NULL && i < batch->count; i++)
        assert(batch->labels[i] < model->outputs);
    loss_gradient(
        &model->graph.loss,
        &(struct loss_input){.output = last.y,
                             .labels = batch->labels,
                             .targets = batch->targets,
                             .class_weights = is_weighted ? model->constants + model->frozen : NULL,
                             .count = batch->count,
                             .classes = model->outputs,
                             .delta = last.dy},
        &group->leaves[leaf].result);
    group->leaves[leaf].bad = -1;
}

/* Leaves out the dx of a large layer.  False: the step's gradient is not finite. */
static bool backward_step(const struct nn_group *group, size_t leaf, size_t idx)
{
    const struct plan_step *step = &group->model->plan.steps[idx];
    const bool defers_dx = is_large(step, group->samples_max);
    struct op_pass pass = pass_of(group, leaf, idx);
    struct node node = *pass.node;

    if (!node_is_trained(&node) && defers_dx) {
        tail_backward(&pass.tail, pass.y, pass.dy, node.layer.units * pass.count);
        return true;
    }
    if (!node_is_trained(&node))
        return op_of(step->node)->backward(&pass);
    const struct packed_tensor *to = packed_weight(group->packed[leaf], &node);
    float *bias = node.layer.no_bias ? NULL : to[1].floats;

    assert((to->factored != NULL) == has_factors(step, group->samples_max));
    if (defers_dx)
        return dense_factor_dy(&pass, to->floats, bias);
    if (to->factored != NULL) {
        const bool finite = dense_factor(&pass, to->floats, bias);

        if (pass.dx[0] != NULL)
            dense_input_gradient(&pass);
        return finite;
    }
    /* An op indexes weights and gradient alike, so both start at this node's first tensor. */
    pass.weights += node.at.weight;
    node.at = places_from(node.at, node.at.weight);
    pass.node = &node;
    pass.grad = to->floats;
    return op_of(step->node)->backward(&pass);
}

static void run_leaf(const struct stage *stage, size_t leaf)
{
    const struct nn_group *group = stage->group;
    const struct plan *plan = &group->model->plan;

    for (size_t i = stage->forward.first; i < stage->forward.end; i++) {
        const struct op_pass pass = pass_of(group, leaf, i);

        op_of(pass.node)->forward(&pass);
    }
    if (stage->is_forward && stage->forward.end < plan->count) {
        prepare_product(group, leaf, stage->forward.end, DENSE_OUTPUT);
        return;
    }
    if (stage->is_forward)
        compute_loss(group, leaf);
    for (size_t i = stage->backward.end; i-- > stage->backward.first;) {
        if (!backward_step(group, leaf, i) && group->leaves[leaf].bad < 0)
            group->leaves[leaf].bad = (int)plan->steps[i].node->idx;
    }
    if (stage->backward.first > plan->first_trained)
        prepare_product(group, leaf, stage->backward.first, DENSE_INPUT_GRADIENT);
}

/* Blames the first layer whose output is not finite, or else the last whose gradient is not. */
static struct nn_result result_of(const struct nn_group *group, size_t leaf)
{
    const struct plan *plan = &group->model->plan;
    struct nn_result result = group->leaves[leaf].result;

    result.bad_layer = group->leaves[leaf].bad;
    result.finite &= result.bad_layer < 0;
    for (size_t i = plan->count; !result.finite && i-- > 0;) {
        const struct op_pass pass = pass_of(group, leaf, i);

        if (!nn_all_finite(pass.y, shape_size(plan->steps[i].out) * pass.count))
            result.bad_layer = (int)pass.node->idx;
    }
    return result;
}

/* ---------- all leaves ---------- */

static void run_leaves(const void *arg, struct part part)
{
    for (size_t leaf = part.first; leaf < part.end; leaf++)
        run_leaf(arg, leaf);
}

/* Of one sample in these steps, without the products of large layers. */
static size_t cost_of(const struct nn_group *group, struct range steps)
{
    size_t cost = 0;

    for (size_t i = steps.first; i < size_min(steps.end, group->model->plan.count); i++) {
        const struct plan_step *step = &group->model->plan.steps[i];

        cost += COST_OF_VALUE * (shape_size(step->node->in) + shape_size(step->out));
        if (!is_large(step, group->samples_max))
            cost += (size_t)node_flops(step->node);
    }
    return cost;
}

static void run_stage(const struct stage *stage)
{
    const struct nn_group *group = stage->group;
    const struct range forward = {stage->forward.first, stage->forward.end + stage->is_forward};
    const size_t cost = cost_of(group, forward) + 2 * cost_of(group, stage->backward);

    split(&(struct op_pass){.threads = group->pool}, group->count,
          cost * group->count * group->samples_max, run_leaves, stage);
}

/* The steps before `end`, back to a large layer or to the end of the backward pass. */
static struct range backward_steps(const struct nn_group *group, size_t end)
{
    const struct plan *plan = &group->model->plan;
    size_t first = end - 1;

    while (first > plan->first_trained && !is_large(&plan->steps[first], group->samples_max))
        first--;
    return (struct range){first, end};
}

/* The steps from `first` on, up to a large layer or the end. */
static struct range forward_steps(const struct nn_group *group, size_t first)
{
    const struct plan *plan = &group->model->plan;
    size_t end = first;

    while (end < plan->count && !is_large(&plan->steps[end], group->samples_max))
        end++;
    return (struct range){first, end};
}

void nn_group_begin(struct nn_group *group, const float *weights, struct nn_packed *const *packed,
                    size_t leaves)
{
    assert(leaves >= 1);
    assert(leaves <= group->reserved);
    group->weights = weights;
    group->packed = packed;
    group->count = leaves;
}

void nn_group_load(struct nn_group *group, size_t leaf, const struct nn_batch *batch)
{
    assert(leaf < group->count);
    assert(batch->count <= group->samples_max);
    group->leaves[leaf].batch = *batch;
    group->packed[leaf]->samples = batch->count;
    run_leaf(
        &(struct stage){.group = group, .is_forward = true, .forward = forward_steps(group, 0)},
        leaf);
}

void nn_group_forward(struct nn_group *group)
{
    const size_t end = group->model->plan.count;
    struct stage stage = {.group = group, .is_forward = true, .forward = forward_steps(group, 0)};

    while (stage.forward.end < end) {
        dense_multiply(group->operands, group->count, DENSE_OUTPUT);
        stage.forward = forward_steps(group, stage.forward.end + 1);
        if (stage.forward.end == end)
            stage.backward = backward_steps(group, end);
        run_stage(&stage);
    }
    group->step = stage.backward.first;
}

/* Do the steps that the backward pass has yet to do have parameters from `first` on? */
static bool lacks_parameters(const struct nn_group *group, size_t first)
{
    const struct plan *plan = &group->model->plan;

    /* Theirs end where those of the later steps begin. */
    for (size_t i = group->step; i < plan->count; i++) {
        if (node_is_trained(plan->steps[i].node))
            return first < plan->steps[i].node->at.weight;
    }
    return first < group->model->parameters;
}

void nn_group_backward(struct nn_group *group, size_t first, struct nn_result *results)
{
    while (lacks_parameters(group, first)) {
        const struct stage stage = {.group = group, .backward = backward_steps(group, group->step)};

        dense_multiply(group->operands, group->count, DENSE_INPUT_GRADIENT);
        run_stage(&stage);
        group->step = stage.backward.first;
    }
    for (size_t i = 0; first == 0 && i < group->count; i++)
        results[i] = result_of(group, i);
}
