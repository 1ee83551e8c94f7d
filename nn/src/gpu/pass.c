/* SPDX-License-Identifier: MIT */
#include "pass.h"

#include "../base/lifetimes.h"

#include <stdlib.h>

/* Memory rests for so many stages of the backward pass before it is used again, so that the
 * gradients of weights that still read it can run beside those stages. */
enum { RESTING_STAGES = 3 };

static const struct gpu_op *const ops[NN_KINDS] = {
    [NN_DENSE] = &gpu_dense,           [NN_CONV] = &gpu_conv,
    [NN_MAX_POOL] = &gpu_max_pool,     [NN_AVG_POOL] = &gpu_avg_pool,
    [NN_GLOBAL_POOL] = &gpu_avg_pool,  [NN_RELU] = &gpu_pointwise,
    [NN_LEAKY_RELU] = &gpu_pointwise,  [NN_SIGMOID] = &gpu_pointwise,
    [NN_TANH] = &gpu_pointwise,        [NN_GELU] = &gpu_curved,
    [NN_SILU] = &gpu_curved,           [NN_SOFTMAX] = &gpu_softmax,
    [NN_DROPOUT] = &gpu_dropout,       [NN_BATCH_NORM] = &gpu_batch_norm,
    [NN_LAYER_NORM] = &gpu_layer_norm, [NN_ADD] = &gpu_add,
    [NN_CONCAT] = &gpu_concat,         [NN_NORMALIZE] = &gpu_normalize,
};

struct stage {
    struct gpu_pass pass; /* what is the same in every pass */
    int32_t input[2];     /* stages; NODE_SAMPLE, NODE_NONE */
    bool trains;          /* it or something before it has trained weights */
    uint32_t last_reader; /* the number of stages for the loss */
    size_t y, dy;         /* offsets in the values of one column */

    /* Those of its output that the backward pass needs, and has yet to reach. */
    uint32_t readers, readers_left;
};

struct stages {
    const struct nn_model *model;
    struct recorder *recorder;
    bool is_training;
    struct region values; /* every y and dy */
    uint32_t columns_max;
    int32_t last_of_step[GRAPH_NODES_MAX];
    uint32_t count;
    struct stage list[]; /* at most one for each node */
};

static int32_t stage_of(const struct stages *stages, int32_t step)
{
    return step < 0 ? step : stages->last_of_step[step];
}

static struct stage *add_stage(struct stages *stages, const struct plan_step *step,
                               const struct node *node)
{
    struct stage *stage = &stages->list[stages->count];
    const bool is_first = node == step->node;

    /* A frozen step that the backward pass does not reach need not keep anything for it. */
    stage->pass = (struct gpu_pass){
        .node = node, .is_training = stages->is_training && (step->trains || !node->frozen)};
    stage->input[0] = is_first ? stage_of(stages, step->input[0]) : (int32_t)stages->count - 1;
    stage->input[1] =
        is_first && step->tail.add == NULL ? stage_of(stages, step->input[1]) : NODE_NONE;
    stages->count++;
    return stage;
}

static void add_step(struct stages *stages, uint32_t idx)
{
    const struct plan_step *step = &stages->model->plan.steps[idx];
    const struct tail *tail = &step->tail;
    struct stage *stage = add_stage(stages, step, step->node);

    stage->pass.pool = tail->pool;
    if (tail->pool != NULL)
        stage = add_stage(stages, step, tail->pool);
    if (tail->norm != NULL)
        stage = add_stage(stages, step, tail->norm);
    stage->pass.activation =
        kind_is_pointwise(step->node->layer.kind) ? step->node : tail->activation;
    if (tail->add != NULL) {
        stage->input[1] = stage_of(stages, step->input[1]);
        stage->pass.has_add = true;
        stage->pass.before_add = tail->activation;
        stage->pass.activation = tail->add_activation;
    }
    if (tail->last_pool != NULL)
        add_stage(stages, step, tail->last_pool);
    stages->last_of_step[idx] = (int32_t)stages->count - 1;
}

static bool needs_gradient(const struct stages *stages, int32_t input)
{
    return input >= 0 && stages->list[input].trains;
}

static void find_readers(struct stages *stages, uint32_t idx)
{
    struct stage *stage = &stages->list[idx];

    stage->trains = stages->is_training && node_is_trained(stage->pass.node);
    stage->last_reader = stages->count;
    for (int k = 0; k < 2; k++) {
        if (stage->input[k] >= 0)
            stages->list[stage->input[k]].last_reader = idx;
        if (needs_gradient(stages, stage->input[k])) {
            stage->trains = true;
            stages->list[stage->input[k]].readers++;
        }
    }
}

/* Stage s runs forward at the time s, and backward at 2 count - s. */
static void take_memory(struct stages *stages, struct columns columns)
{
    const uint32_t end = 2 * stages->count;
    struct lifetimes items = {.count = 0};

    for (uint32_t idx = 0; idx < stages->count; idx++) {
        struct stage *stage = &stages->list[idx];
        const struct gpu_op *op = ops[stage->pass.node->layer.kind];
        const size_t values = shape_size(stage->pass.node->out);
        const uint32_t until =
            stages->is_training ? end - idx + RESTING_STAGES : stage->last_reader;

        lifetimes_add(&items, &stage->y, idx, until, values);
        if (stage->trains)
            lifetimes_add(&items, &stage->dy, end - stage->last_reader, until, values);
        stage->pass.columns = columns;
        stage->pass.keep = recorder_take(stages->recorder, op->keep ? op->keep(&stage->pass) : 0);
    }
    stages->columns_max = columns.count;
    stages->values = recorder_take(stages->recorder, lifetimes_place(&items) * columns.count);
}

struct stages *stages_open(struct recorder *recorder, const struct nn_model *model,
                           struct columns columns, bool is_training)
{
    struct stages *stages = calloc(1, sizeof *stages + model->graph.count * sizeof *stages->list);

    if (stages == NULL)
        return NULL;
    stages->model = model;
    stages->recorder = recorder;
    stages->is_training = is_training;
    for (uint32_t i = 0; i < model->plan.count; i++)
        add_step(stages, i);
    for (uint32_t i = 0; i < stages->count; i++)
        find_readers(stages, i);
    take_memory(stages, columns);
    stages->list[stages->count - 1].readers = 1; /* the loss */
    return stages;
}

void stages_free(struct stages *stages)
{
    free(stages);
}

/* The y or dy of a stage that begins at this offset. */
static struct region values_of(const struct stages *stages, const struct stage *stage,
                               const struct pass *pass, size_t offset)
{
    return region_part(stages->values, offset * stages->columns_max,
                       (uint64_t)shape_size(stage->pass.node->out) * pass->columns.count);
}

static struct region output_of(const struct stages *stages, const struct pass *pass, int32_t idx)
{
    if (idx < 0)
        return idx == NODE_SAMPLE ? pass->x : (struct region){0, 0};
    return values_of(stages, &stages->list[idx], pass, stages->list[idx].y);
}

/* For the next reader that the backward pass reaches. */
static struct gpu_gradient next_gradient(struct stages *stages, const struct pass *pass,
                                         int32_t idx)
{
    if (!needs_gradient(stages, idx))
        return (struct gpu_gradient){.region = {0, 0}};
    struct stage *stage = &stages->list[idx];
    const bool adds = stage->readers_left-- < stage->readers;

    return (struct gpu_gradient){.region = values_of(stages, stage, pass, stage->dy),
                                 .adds = adds,
                                 .gate = stage->readers_left == 0 ? stage->pass.activation : NULL,
                                 .input = output_of(stages, pass, idx)};
}

static struct gpu_pass pass_of(const struct stages *stages, const struct pass *pass, int32_t idx)
{
    const struct stage *stage = &stages->list[idx];
    struct gpu_pass out = stage->pass;

    out.recorder = stages->recorder;
    out.columns = pass->columns;
    out.header = pass->header;
    out.ids = pass->ids;
    out.seed = pass->seed;
    out.weights = out.node->frozen ? pass->constants : pass->weights;
    out.gradient = pass->gradient;
    out.y = output_of(stages, pass, idx);
    for (int k = 0; k < 2; k++)
        out.x[k] = output_of(stages, pass, stage->input[k]);
    return out;
}

static void record_loss(struct stages *stages, const struct pass *pass)
{
    const struct nn_model *model = stages->model;
    const int32_t last = (int32_t)stages->count - 1;
    struct gpu_loss_pass loss = {.recorder = stages->recorder,
                                 .loss = model->graph.loss,
                                 .columns = pass->columns,
                                 .classes = (uint32_t)model->outputs,
                                 .outputs = output_of(stages, pass, last),
                                 .labels = pass->labels,
                                 .targets = pass->targets,
                                 .scores = pass->scores,
                                 .delta = next_gradient(stages, pass, last)};

    if (model_weighs_samples(model, pass->targets.count > 0))
        loss.class_weights = region_part(pass->constants, model->frozen, model->weighted_classes);
    gpu_loss(&loss);
    recorder_end_scratch(stages->recorder);
}

static void record_backward(struct stages *stages, const struct pass *pass, int32_t idx)
{
    const struct stage *stage = &stages->list[idx];
    struct gpu_pass backward = pass_of(stages, pass, idx);

    backward.dy = values_of(stages, stage, pass, stage->dy);
    for (int k = 0; k < 2; k++)
        backward.dx[k] = next_gradient(stages, pass, stage->input[k]);
    ops[backward.node->layer.kind]->backward(&backward);
    recorder_end_scratch(stages->recorder);
}

struct region stages_record(struct stages *stages, const struct pass *pass)
{
    const int32_t count = (int32_t)stages->count;

    for (int32_t idx = 0; idx < count; idx++) {
        const struct gpu_pass forward = pass_of(stages, pass, idx);

        ops[forward.node->layer.kind]->forward(&forward);
        recorder_end_scratch(stages->recorder);
        stages->list[idx].readers_left = stages->list[idx].readers;
    }
    if (pass->labels.count > 0 || pass->targets.count > 0)
        record_loss(stages, pass);
    for (int32_t idx = count; idx-- > 0;) {
        if (stages->list[idx].trains)
            record_backward(stages, pass, idx);
    }
    return output_of(stages, pass, count - 1);
}
