/* SPDX-License-Identifier: MIT */
#include <blocks/inference.h>

#include <stdlib.h>
#include <string.h>

struct packed_model *packed_model_new(size_t parameters, const char *json, size_t json_len,
                                      size_t *len)
{
    const size_t header = sizeof(struct packed_model);
    struct packed_model *packed;

    *len = header + parameters * sizeof(float) + json_len;
    packed = aligned_alloc(header, (*len / header + 1) * header);
    if (!packed)
        return NULL;
    *packed = (struct packed_model){.parameters = parameters};
    memcpy(packed->weights + parameters, json, json_len);
    return packed;
}

static void discard(struct prepared_model *prepared)
{
    nn_floats_free(prepared->x);
    nn_scratch_free(prepared->scratch);
    nn_model_free(prepared->model);
    *prepared = (struct prepared_model){.model = NULL};
}

void inference_close(struct inference *inference)
{
    for (size_t i = 0; i < INFERENCE_MODELS; i++)
        discard(&inference->models[i]);
}

static struct prepared_model *prepare(struct inference *inference,
                                      const struct packed_model *packed, size_t len)
{
    struct nn_error error;

    if (len < sizeof *packed || packed->parameters > (len - sizeof *packed) / sizeof(float))
        return NULL;
    const char *json = (const char *)(packed->weights + packed->parameters);
    const size_t json_len = len - sizeof *packed - packed->parameters * sizeof(float);
    const uint64_t hash = nn_hash64(json, json_len);

    for (size_t i = 0; i < INFERENCE_MODELS; i++)
        if (inference->models[i].x && inference->models[i].hash == hash)
            return &inference->models[i];
    struct prepared_model *prepared = &inference->models[inference->replaced++ % INFERENCE_MODELS];
    discard(prepared);
    prepared->hash = hash;
    if (nn_model_open(&prepared->model, json, json_len, &error) == 0 &&
        nn_scratch_open_inference(&prepared->scratch, prepared->model, INFERENCE_BATCH) == 0)
        prepared->x = nn_floats(INFERENCE_BATCH * nn_model_inputs(prepared->model));
    return prepared->x ? prepared : NULL;
}

/* nn sums in another order for a single sample.  It is therefore computed twice, side by side, so
 * that outputs never depend on how samples were batched. */
static void run_batch(const struct prepared_model *prepared, const float *weights,
                      const float *samples, size_t count, float *outputs)
{
    const size_t k = nn_model_inputs(prepared->model), n = nn_model_outputs(prepared->model);
    const struct nn_batch batch = {.x = prepared->x, .count = count + (count == 1)};
    const size_t stride = count == 1 ? 0 : k;

    for (size_t j = 0; j < k; j++)
        for (size_t i = 0; i < batch.count; i++)
            prepared->x[j * batch.count + i] = samples[i * stride + j];
    nn_infer(prepared->scratch, weights, &batch);
    const float *y = nn_outputs(prepared->scratch); /* (n, batch.count) */
    for (size_t i = 0; i < count; i++)
        for (size_t j = 0; j < n; j++)
            outputs[i * n + j] = y[j * batch.count + i];
}

bool inference_run(struct inference *inference, const struct block *block,
                   const struct packed_model *packed, const float *samples, float *outputs)
{
    const struct prepared_model *prepared = prepare(inference, packed, block->model_len);

    if (!prepared || nn_model_parameters(prepared->model) != packed->parameters ||
        nn_model_inputs(prepared->model) != block->k ||
        nn_model_outputs(prepared->model) != block->n)
        return false;
    for (size_t first = 0; first < block->m; first += INFERENCE_BATCH) {
        const size_t left = block->m - first;

        run_batch(prepared, packed->weights, samples + first * block->k,
                  left < INFERENCE_BATCH ? left : INFERENCE_BATCH, outputs + first * block->n);
    }
    return true;
}
