/* SPDX-License-Identifier: MIT */
#include "batches.h"

#include "../arena.h"
#include "../kernels/tiles.h"
#include "plan.h"

enum {
    ARENA_FLOATS_MAX = 4 << 20, /* beyond this, nn_infer would cut a batch into slices */
    TRANSPOSED_INPUTS = 64
};

static bool is_padded_conv(const struct node *node)
{
    return node->layer.kind == NN_CONV && (node->layer.pad[0] > 0 || node->layer.pad[1] > 0);
}

static bool is_small(const struct nn_model *model)
{
    struct layout layout;

    arena_lay_out_inference(&layout, &model->plan, BATCH_UNIT);
    return layout.floats <= ARENA_FLOATS_MAX && model->inputs * BATCH_UNIT <= ARENA_FLOATS_MAX;
}

void infer_batches_init(struct infer_batches *batches, const struct nn_model *model)
{
    const struct graph *graph = &model->graph;

    *batches = (struct infer_batches){.model = model, .unit = BATCH_UNIT};
    for (const struct node *node = graph->nodes; node < graph->nodes + graph->count; node++) {
        batches->has_padding |= is_padded_conv(node);
        if (node->layer.kind == NN_CONV && infer_method_of(node) == INFER_OP)
            batches->unit = GROUP_SAMPLES;
    }
    const bool is_mostly_in_doubt =
        batches->has_padding && graph->nodes[graph->count - 1].layer.kind == NN_RELU;

    batches->is_suited = !is_mostly_in_doubt && is_small(model);
}

size_t infer_batches_bytes(const struct infer_batches *batches, size_t threads)
{
    const struct nn_model *model = batches->model;
    struct layout layout;

    if (!batches->is_suited)
        return 0;
    arena_lay_out_inference(&layout, &model->plan, BATCH_MAX);
    /* nn_infer may hold a second copy of the inputs, and holds up to three of the outputs. */
    const size_t values = (2 * model->inputs + 3 * model->outputs) * BATCH_MAX;
    const size_t workspaces = (threads + 1) * arena_workspace(&model->plan, BATCH_MAX);

    return (size_min(layout.floats, ARENA_FLOATS_MAX) + values + workspaces) * sizeof(float);
}

static int allocate(struct infer_batches *batches, const struct nn_pool_config *threads)
{
    const struct nn_model *model = batches->model;

    batches->x = nn_floats(model->inputs * BATCH_MAX);
    if (batches->x == NULL || nn_scratch_open_inference(&batches->scratch, model, BATCH_MAX) < 0)
        return NN_ENOMEM;
    if (threads == NULL)
        return 0;
    if (nn_pool_open(&batches->pool, model, BATCH_MAX, threads) < 0)
        return NN_ENOMEM;
    nn_scratch_use_pool(batches->scratch, batches->pool);
    return 0;
}

bool infer_batches_prepare(struct infer_batches *batches, const struct nn_pool_config *threads)
{
    if (batches->is_suited && batches->x == NULL && allocate(batches, threads) < 0)
        infer_batches_close(batches);
    return batches->is_suited;
}

void infer_batches_close(struct infer_batches *batches)
{
    nn_scratch_free(batches->scratch);
    nn_pool_free(batches->pool);
    nn_floats_free(batches->x);
    *batches = (struct infer_batches){.model = batches->model, .unit = batches->unit};
}

bool infer_batches_allow(const struct nn_model *model, const float *weights)
{
    for (uint32_t i = 0; i < model->graph.count; i++) {
        const struct node *node = &model->graph.nodes[i];
        const float *from = node->frozen ? model->constants : weights;

        if (is_padded_conv(node) &&
            !nn_all_finite(from + node->at.weight, node->layer.units * node_fan_in(node)))
            return false;
    }
    return true;
}

/* An item is TRANSPOSED_INPUTS columns of the matrix. */
static void transpose_columns(const void *arg, struct part part)
{
    const struct copy *whole = arg;

    for (size_t i = part.first; i < part.end; i++) {
        const size_t first = i * TRANSPOSED_INPUTS;
        struct copy columns = *whole;

        columns.to += first * whole->to_row;
        columns.from += first;
        columns.cols = size_min(whole->cols - first, TRANSPOSED_INPUTS);
        tiles_best()->transpose(&columns);
    }
}

void infer_batches_run(const struct infer_batches *batches, const float *weights,
                       const float *samples, size_t count, float *outputs)
{
    const size_t inputs = batches->model->inputs, width = batches->model->outputs;

    split(&(struct op_pass){.threads = batches->pool}, div_ceil(inputs, TRANSPOSED_INPUTS),
          count * inputs * COST_OF_VALUE, transpose_columns,
          &(struct copy){batches->x, count, samples, inputs, count, inputs});
    nn_infer(batches->scratch, weights, &(struct nn_batch){.x = batches->x, .count = count});
    tiles_best()->transpose(
        &(struct copy){outputs, width, nn_outputs(batches->scratch), count, width, count});
}

bool infer_batches_doubt(const struct infer_batches *batches, const float *outputs)
{
    for (size_t i = 0; batches->has_padding && i < batches->model->outputs; i++) {
        if (outputs[i] == 0.0f)
            return true;
    }
    return false;
}
