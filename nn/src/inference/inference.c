/* SPDX-License-Identifier: MIT */
#include "nn/internal/inference.h"

#include "../base/sizes.h"
#include "../model/model.h"

#include <stdlib.h>

enum { BATCH = 32 };

struct nn_inference {
    const float *weights;
};

struct nn_inference_scratch {
    const struct nn_model *model;
    struct nn_scratch *scratch;
    struct nn_pool *pool;
    float *x; /* (inputs, BATCH) */
};

int nn_inference_open(struct nn_inference **out, const struct nn_model *model, const float *weights)
{
    struct nn_inference *inference = malloc(nn_inference_bytes(model));

    if (inference == NULL)
        return NN_ENOMEM;
    inference->weights = weights;
    *out = inference;
    return 0;
}

void nn_inference_free(struct nn_inference *inference)
{
    free(inference);
}

size_t nn_inference_bytes(const struct nn_model *model)
{
    (void)model;
    return sizeof(struct nn_inference);
}

int nn_inference_scratch_open(struct nn_inference_scratch **out, const struct nn_model *model,
                              const struct nn_pool_config *threads)
{
    struct nn_inference_scratch *scratch = calloc(1, sizeof *scratch);

    if (scratch == NULL)
        return NN_ENOMEM;
    scratch->model = model;
    scratch->x = nn_floats(BATCH * model->inputs);
    if (scratch->x == NULL || nn_scratch_open_inference(&scratch->scratch, model, BATCH) < 0 ||
        (threads != NULL && nn_pool_open(&scratch->pool, model, BATCH, threads) < 0)) {
        nn_inference_scratch_free(scratch);
        return NN_ENOMEM;
    }
    if (threads != NULL)
        nn_scratch_use_pool(scratch->scratch, scratch->pool);
    *out = scratch;
    return 0;
}

void nn_inference_scratch_free(struct nn_inference_scratch *scratch)
{
    if (scratch == NULL)
        return;
    nn_scratch_free(scratch->scratch);
    nn_pool_free(scratch->pool);
    nn_floats_free(scratch->x);
    free(scratch);
}

/* A dense layer sums a single sample in another order, so that is computed twice, side by side. */
static void run_batch(const float *weights, struct nn_inference_scratch *scratch,
                      const float *samples, size_t count, float *outputs)
{
    const size_t inputs = scratch->model->inputs, width = scratch->model->outputs;
    const struct nn_batch batch = {.x = scratch->x, .count = size_max(count, 2)};

    for (size_t j = 0; j < inputs; j++)
        for (size_t i = 0; i < batch.count; i++)
            scratch->x[j * batch.count + i] = samples[i % count * inputs + j];
    nn_infer(scratch->scratch, weights, &batch);
    const float *y = nn_outputs(scratch->scratch); /* (outputs, batch.count) */

    for (size_t i = 0; i < count; i++)
        for (size_t j = 0; j < width; j++)
            outputs[i * width + j] = y[j * batch.count + i];
}

void nn_inference_run(const struct nn_inference *inference, struct nn_inference_scratch *scratch,
                      const float *samples, size_t count, float *outputs)
{
    const struct nn_model *model = scratch->model;

    for (size_t first = 0; first < count; first += BATCH)
        run_batch(inference->weights, scratch, samples + first * model->inputs,
                  size_min(count - first, BATCH), outputs + first * model->outputs);
}
