/* SPDX-License-Identifier: MIT */
/* Takes samples through the steps of the plan, a slice at a time.  Whole batches of a small model
 * go to batches.c instead. */
#include "nn/internal/inference.h"

#include "batches.h"
#include "pass.h"

#include <stdlib.h>

enum {
    SLICE_SAMPLES_MAX = BATCH_UNIT,
    CACHED_FLOATS = 192 << 10, /* fit into the second-level cache beside the weights at work */
    ARENA_FLOATS_MAX = 8 << 20,
    OP_SAMPLES_MIN = 8 /* fewer would leave the vectors of an op too empty */
};

struct nn_inference {
    const struct nn_model *model;
    const float *weights;
    struct infer_plan plan;
    struct infer_weights packed;
    bool allows_batches;
};

struct nn_inference_scratch {
    const struct nn_model *model;
    size_t slice;    /* samples that one thread should take at once */
    size_t capacity; /* samples that the arena holds */
    float *arena, *scratch;
    size_t arena_floats, scratch_floats;
    struct nn_pool pool; /* without threads if config.run is NULL */
    struct infer_batches batches;
};

int nn_inference_open(struct nn_inference **out, const struct nn_model *model, const float *weights)
{
    struct nn_inference *inference = calloc(1, sizeof *inference);

    assert(model->frozen == 0 || model->constants != NULL);
    if (inference == NULL)
        return NN_ENOMEM;
    inference->model = model;
    inference->weights = weights;
    inference->allows_batches = infer_batches_allow(model, weights);
    if (infer_plan_open(&inference->plan, model) < 0 ||
        infer_weights_open(&inference->packed, model, &inference->plan, weights) < 0) {
        nn_inference_free(inference);
        return NN_ENOMEM;
    }
    *out = inference;
    return 0;
}

void nn_inference_free(struct nn_inference *inference)
{
    if (inference == NULL)
        return;
    infer_weights_close(&inference->packed);
    infer_plan_close(&inference->plan);
    free(inference);
}

size_t nn_inference_bytes(const struct nn_model *model)
{
    return sizeof(struct nn_inference) + infer_plan_bytes(model) + infer_weights_bytes(model);
}

/* ---------- scratch ---------- */

/* Ops find their vectors along the samples, except those that treat a whole channel alike. */
static bool needs_many_samples(const struct infer_plan *plan)
{
    for (uint32_t s = 0; s < plan->step_count; s++) {
        const struct infer_step *step = &plan->steps[s];

        if (step->method == INFER_OP && step->node->layer.kind != NN_NORMALIZE &&
            step->node->layer.kind != NN_CONCAT)
            return true;
    }
    return false;
}

/* A slice stays in the cache, unless it must be larger to be worth reading the weights for. */
static void size_slices(struct nn_inference_scratch *scratch, const struct infer_plan *plan,
                        size_t threads)
{
    const size_t weights = infer_weights_bytes(scratch->model) / sizeof(float);
    size_t slice = size_max(CACHED_FLOATS, weights) / plan->sample_floats;
    size_t most = size_min(ARENA_FLOATS_MAX / plan->sample_floats, SLICE_SAMPLES_MAX), unit = 1;

    if (needs_many_samples(plan))
        unit = most < GROUP_SAMPLES ? OP_SAMPLES_MIN : GROUP_SAMPLES;
    most = size_max(most / unit, 1) * unit;
    slice = size_max(slice / unit, 1) * unit;
    scratch->slice = size_min(slice, most);
    scratch->capacity = size_min(slice * threads, most);
}

/* Sizes the slices.  Returns the floats that the steps need beside the arena. */
static size_t lay_out(struct nn_inference_scratch *scratch, const struct infer_plan *plan,
                      size_t threads)
{
    size_t floats = 0, workspace = 0;

    size_slices(scratch, plan, threads);
    for (uint32_t s = 0; s < plan->step_count; s++) {
        const struct infer_step *step = &plan->steps[s];

        if (step->method == INFER_TILED)
            floats = size_max(floats, infer_tiled_scratch(step, scratch->capacity, threads));
        if (step->method == INFER_OP) {
            floats = size_max(floats, infer_op_scratch(step, scratch->capacity));
            workspace = size_max(workspace, infer_op_workspace(step, scratch->capacity));
        }
    }
    scratch->pool.workspace_size = workspace;
    return floats;
}

size_t nn_inference_scratch_bytes(const struct nn_model *model, size_t threads)
{
    struct nn_inference_scratch scratch = {.model = model};
    struct infer_plan plan;

    if (infer_plan_open(&plan, model) < 0)
        return SIZE_MAX;
    const size_t beside = lay_out(&scratch, &plan, threads);
    const size_t floats =
        scratch.capacity * plan.sample_floats + beside + threads * scratch.pool.workspace_size;

    infer_plan_close(&plan);
    infer_batches_init(&scratch.batches, model);
    return floats * sizeof(float) + infer_batches_bytes(&scratch.batches, threads);
}

static int allocate(struct nn_inference_scratch *scratch, const struct infer_plan *plan,
                    size_t threads)
{
    scratch->scratch_floats = lay_out(scratch, plan, threads);
    scratch->arena_floats = scratch->capacity * plan->sample_floats;
    scratch->arena = nn_floats(scratch->arena_floats);
    scratch->scratch = nn_floats(scratch->scratch_floats);
    /* Between loops, the caller borrows the first thread's workspace. */
    scratch->pool.workspaces = nn_floats(threads * scratch->pool.workspace_size);
    return scratch->arena && scratch->scratch && scratch->pool.workspaces ? 0 : NN_ENOMEM;
}

int nn_inference_scratch_open(struct nn_inference_scratch **out, const struct nn_model *model,
                              const struct nn_pool_config *threads)
{
    struct nn_inference_scratch *scratch = calloc(1, sizeof *scratch);
    struct infer_plan plan;

    if (scratch == NULL || infer_plan_open(&plan, model) < 0) {
        free(scratch);
        return NN_ENOMEM;
    }
    scratch->model = model;
    if (threads != NULL)
        scratch->pool.config = *threads;
    const int err = allocate(scratch, &plan, threads == NULL ? 1 : threads->threads);

    infer_plan_close(&plan);
    infer_batches_init(&scratch->batches, model);
    if (err < 0) {
        nn_inference_scratch_free(scratch);
        return err;
    }
    *out = scratch;
    return 0;
}

void nn_inference_scratch_free(struct nn_inference_scratch *scratch)
{
    if (scratch == NULL)
        return;
    infer_batches_close(&scratch->batches);
    nn_floats_release(scratch->arena, scratch->arena_floats);
    nn_floats_release(scratch->scratch, scratch->scratch_floats);
    nn_floats_free(scratch->pool.workspaces);
    free(scratch);
}

/* ---------- running ---------- */

/* Some samples on their way through the steps. */
struct slice {
    const struct nn_inference *inference;
    const struct nn_inference_scratch *scratch;
    const float *samples;
    struct op_pass op; /* what all steps have in common */
};

static float *memory_of(const struct slice *slice, int32_t value)
{
    const struct nn_inference_scratch *scratch = slice->scratch;

    return scratch->arena + scratch->capacity * slice->inference->plan.values[value].at;
}

static struct infer_pass pass_of(const struct slice *slice, const struct infer_step *step)
{
    const struct nn_inference *inference = slice->inference;
    const struct infer_value *values = inference->plan.values;
    struct infer_pass pass = {.op = slice->op, .step = step, .y = &values[step->y].layout};

    pass.op.y = memory_of(slice, step->y);
    for (int k = 0; k < 2 && step->x[k] != VALUE_NONE; k++) {
        pass.x[k] = &values[step->x[k]].layout;
        pass.op.x[k] = step->x[k] == VALUE_SAMPLES ? slice->samples : memory_of(slice, step->x[k]);
    }
    if (step->node != NULL) {
        pass.weights = inference->packed.nodes[step->node->idx];
        pass.op.weights = step->node->frozen ? inference->model->constants : inference->weights;
    }
    if (step->norm != NULL)
        pass.norm = inference->packed.nodes[step->norm->idx].packed;
    return pass;
}

/* Copies input k into the output, from a channel on. */
static void copy_input(const struct infer_pass *pass, int k, struct nn_shape shape, size_t channel)
{
    value_copy(&pass->op, &(struct value_copy){.shape = shape,
                                               .source = pass->x[k],
                                               .target = pass->y,
                                               .from = pass->op.x[k],
                                               .to = pass->op.y + value_channel(pass->y, channel)});
}

static void run_step(const struct infer_pass *pass)
{
    assert(pass->x[0] != NULL);
    switch (pass->step->method) {
    case INFER_DIRECT:
        infer_direct(pass);
        break;
    case INFER_TILED:
        infer_tiled(pass);
        break;
    case INFER_WINDOW:
        infer_window(pass);
        break;
    case INFER_ACTIVATE:
        infer_activate(pass);
        break;
    case INFER_CONCAT:
        assert(pass->x[1] != NULL);
        copy_input(pass, 0, pass->x[0]->shape, 0);
        copy_input(pass, 1, pass->x[1]->shape, pass->x[0]->shape.channels);
        break;
    case INFER_CONVERT:
        copy_input(pass, 0, pass->y->shape, 0);
        break;
    case INFER_OP:
        infer_op(pass);
        break;
    }
}

static void run_slice(const struct slice *slice, float *outputs)
{
    const struct infer_plan *plan = &slice->inference->plan;
    const struct value *result = &plan->values[plan->result].layout;
    const struct value target = value_of_caller(result->shape);
    struct value_copy copy = {result->shape, result, &target, memory_of(slice, plan->result), NULL};

    for (uint32_t s = 0; s < plan->step_count; s++) {
        const struct infer_pass pass = pass_of(slice, &plan->steps[s]);

        run_step(&pass);
    }
    copy.to = outputs;
    value_copy(&slice->op, &copy);
}

static void run_slices(const struct nn_inference *inference,
                       const struct nn_inference_scratch *scratch, const float *samples,
                       size_t count, float *outputs)
{
    const struct nn_model *model = scratch->model;
    const struct nn_pool_config *threads = &scratch->pool.config;
    struct slice slice = {.inference = inference,
                          .scratch = scratch,
                          .op = {.scratch = scratch->scratch,
                                 .workspace = scratch->pool.workspaces,
                                 .threads = threads->run == NULL ? NULL : &scratch->pool}};

    for (size_t first = 0; first < count; first += slice.op.count) {
        const size_t available = threads->run == NULL ? 1 : threads->available(threads->context);

        slice.op.count =
            size_min(count - first, size_min(available * scratch->slice, scratch->capacity));
        slice.samples = samples + first * model->inputs;
        run_slice(&slice, outputs + first * model->outputs);
    }
}

void nn_inference_run(const struct nn_inference *inference, struct nn_inference_scratch *scratch,
                      const float *samples, size_t count, float *outputs)
{
    const size_t inputs = scratch->model->inputs, width = scratch->model->outputs;
    const struct nn_pool_config *threads = scratch->pool.config.run ? &scratch->pool.config : NULL;
    const bool takes_batches = inference->allows_batches && count >= scratch->batches.unit &&
                               infer_batches_prepare(&scratch->batches, threads);
    const size_t batched = takes_batches ? count - count % scratch->batches.unit : 0;

    assert(inference->model == scratch->model);
    for (size_t i = 0; i < batched; i++) {
        if (i % BATCH_MAX == 0) {
            infer_batches_run(&scratch->batches, inference->weights, samples + i * inputs,
                              size_min(batched - i, BATCH_MAX), outputs + i * width);
        }
        if (infer_batches_doubt(&scratch->batches, outputs + i * width))
            run_slices(inference, scratch, samples + i * inputs, 1, outputs + i * width);
    }
    if (batched < count) {
        run_slices(inference, scratch, samples + batched * inputs, count - batched,
                   outputs + batched * width);
    }
}
