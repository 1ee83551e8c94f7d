/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: a tuned model is the whole one with the frozen tensors taken out of its table.  Code that
 * sizes, sums, sends or saves vectors by that table therefore needs to know nothing of freezing.
 */
#include "nn/tuning.h"

#include "../base/fail.h"
#include "model.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

uint32_t nn_tuning_freeze(struct nn_tuning *tuning, const struct nn_model *model, const char *name)
{
    const size_t len = strlen(name);
    uint32_t count = 0;

    for (uint32_t i = 0; i < model->tensor_count; i++) {
        const char *tensor = model->aliases[i] ? model->aliases[i] : model->tensors[i].name;
        const uint32_t layer = model_layer_of(model, i);
        const bool is_first = model->graph.nodes[layer].at.weight == model->tensors[i].offset;

        if (is_first && strncmp(tensor, name, len) == 0 && tensor[len] == '.') {
            tuning->frozen[layer / 8] |= (uint8_t)(1u << layer % 8);
            count++;
        }
    }
    return count;
}

bool nn_tuning_is_frozen(const struct nn_tuning *tuning, uint32_t layer)
{
    assert(layer < NN_LAYERS_MAX);
    return (tuning->frozen[layer / 8] & 1u << layer % 8) != 0;
}

/* Each tensor goes to the end of the vector or of the constants. */
static void divide_tensors(struct nn_model *model, const struct nn_tuning *tuning)
{
    const struct nn_model *whole = model->whole;

    for (uint32_t i = 0; i < whole->tensor_count; i++) {
        const uint32_t layer = model_layer_of(whole, i);
        struct nn_tensor tensor = whole->tensors[i];
        struct node *node = &model->graph.nodes[layer];

        node->frozen = nn_tuning_is_frozen(tuning, layer);
        if (tensor.offset == whole->graph.nodes[layer].at.weight)
            node->at = places_from(node->at, node->frozen ? model->parameters : model->frozen);
        if (node->frozen) {
            model->frozen += tensor.count;
            continue;
        }
        tensor.offset = model->parameters;
        model->parameters += tensor.count;
        model->tensors[model->tensor_count++] = tensor;
    }
    assert(model->parameters + model->frozen == whole->parameters);
}

static uint32_t frozen_tensors(const struct nn_model *whole, const struct nn_tuning *tuning)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < whole->tensor_count; i++)
        count += nn_tuning_is_frozen(tuning, model_layer_of(whole, i));
    return count;
}

int nn_model_tune(struct nn_model **model, const struct nn_tuning *tuning, struct nn_error *error)
{
    struct nn_model *whole = *model;
    const uint32_t trained = whole->tensor_count - frozen_tensors(whole, tuning);

    assert(whole->whole == NULL);
    if (trained == whole->tensor_count && !tuning->weighs_classes)
        return 0;
    if (trained == 0)
        return nn_fail(error, NN_EINVAL, NULL, "nothing to train: every layer is frozen");
    struct nn_model *tuned = calloc(1, sizeof *tuned);

    if (tuned != NULL) {
        tuned->tensors = calloc(trained, sizeof *tuned->tensors);
        tuned->aliases = calloc(trained, sizeof *tuned->aliases);
    }
    if (tuned == NULL || tuned->tensors == NULL || tuned->aliases == NULL) {
        nn_model_free(tuned);
        return nn_fail(error, NN_ENOMEM, NULL, "not enough memory for a model");
    }
    tuned->whole = whole;
    tuned->graph = whole->graph;
    tuned->inputs = whole->inputs;
    tuned->outputs = whole->outputs;
    tuned->unfused = whole->unfused;
    tuned->weighted_classes = tuning->weighs_classes ? nn_model_classes(whole) : 0;
    divide_tensors(tuned, tuning);
    plan_steps(&tuned->plan, &tuned->graph, !tuned->unfused);
    *model = tuned;
    return 0;
}

const struct nn_model *nn_model_whole(const struct nn_model *model)
{
    return model->whole ? model->whole : model;
}

uint32_t nn_model_head(const struct nn_model *model)
{
    const struct nn_model *whole = nn_model_whole(model);

    return model_layer_of(whole, whole->tensor_count - 1);
}

size_t nn_model_classes(const struct nn_model *model)
{
    return model->outputs == 1 && model->graph.loss.kind == NN_BCE ? 2 : model->outputs;
}

size_t nn_model_constants(const struct nn_model *model)
{
    return model->frozen + model->weighted_classes;
}

size_t nn_model_frozen(const struct nn_model *model)
{
    return model->frozen;
}

void nn_model_use_constants(struct nn_model *model, const float *constants)
{
    model->constants = constants;
}

static bool is_frozen_tensor(const struct nn_model *model, uint32_t idx)
{
    return model->graph.nodes[model_layer_of(nn_model_whole(model), idx)].frozen;
}

void nn_model_split(const struct nn_model *model, const float *whole, float *weights,
                    float *constants)
{
    const struct nn_model *all = nn_model_whole(model);

    for (uint32_t i = 0; i < all->tensor_count; i++) {
        const struct nn_tensor *tensor = &all->tensors[i];
        float **to = is_frozen_tensor(model, i) ? &constants : &weights;

        if (*to == NULL)
            continue;
        memcpy(*to, whole + tensor->offset, tensor->count * sizeof *whole);
        *to += tensor->count;
    }
}

void nn_model_join(const struct nn_model *model, const float *weights, float *whole)
{
    const struct nn_model *all = nn_model_whole(model);
    const float *constants = model->constants;

    for (uint32_t i = 0; i < all->tensor_count; i++) {
        const struct nn_tensor *tensor = &all->tensors[i];
        const float **from = is_frozen_tensor(model, i) ? &constants : &weights;

        assert(*from != NULL);
        memcpy(whole + tensor->offset, *from, tensor->count * sizeof *whole);
        *from += tensor->count;
    }
}
