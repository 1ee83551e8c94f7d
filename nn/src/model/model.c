/* SPDX-License-Identifier: MIT */
/* From a description to a model; and the table that tells others of its tensors. */
#include "model.h"

#include "../base/fail.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { TENSORS_A_NODE = 4, LAYER_NAME_MAX = 255 };

static void add_tensor(struct nn_model *model, uint32_t node, const char *role,
                       struct nn_tensor tensor)
{
    snprintf(tensor.name, sizeof tensor.name, "%u.%s", node, role);
    tensor.count = 1;
    for (uint32_t i = 0; i < tensor.rank; i++)
        tensor.count *= tensor.shape[i];
    tensor.offset = model->parameters;
    model->parameters += tensor.count;
    model->tensors[model->tensor_count++] = tensor;
}

/* As PyTorch has them, in the order of struct places. */
static void add_tensors(struct nn_model *model, uint32_t idx)
{
    const struct node *node = &model->graph.nodes[idx];
    const struct nn_layer *layer = &node->layer;
    struct nn_tensor weight = {.rank = 2, .shape = {layer->units, (uint32_t)shape_size(node->in)}};
    struct nn_tensor bias = {.rank = 1, .shape = {layer->units}};

    if (!node_has_weight(node))
        return;
    assert(node->at.weight == model->parameters);
    if (layer->kind == NN_CONV)
        weight = (struct nn_tensor){.rank = 4,
                                    .shape = {layer->units, node->in.channels / layer->groups,
                                              layer->kernel[0], layer->kernel[1]}};
    if (layer->kind == NN_BATCH_NORM)
        weight = bias = (struct nn_tensor){.rank = 1, .shape = {node->in.channels}};
    if (layer->kind == NN_LAYER_NORM)
        weight = bias = (struct nn_tensor){
            .rank = 3, .shape = {node->in.channels, node->in.height, node->in.width}};
    add_tensor(model, idx, "weight", weight);
    if (!layer->no_bias)
        add_tensor(model, idx, "bias", bias);
    if (layer->kind != NN_BATCH_NORM)
        return;
    weight.moving = true;
    add_tensor(model, idx, "running_mean", weight);
    add_tensor(model, idx, "running_var", weight);
}

static bool has_unique_name(const struct nn_description *description, uint32_t idx)
{
    const char *name = description->layers[idx].name;

    if (name == NULL || name[0] == '\0' || strlen(name) > LAYER_NAME_MAX)
        return false;
    for (const char *c = name; *c != '\0'; c++) {
        if (*c < ' ' || *c > '~')
            return false;
    }
    for (uint32_t i = 0; i < description->count; i++) {
        if (i != idx && description->layers[i].name &&
            strcmp(description->layers[i].name, name) == 0)
            return false;
    }
    return true;
}

static int add_layer(struct nn_model *model, const struct nn_description *description, uint32_t idx)
{
    const uint32_t first = model->tensor_count;
    char alias[LAYER_NAME_MAX + NN_NAME_MAX];

    add_tensors(model, idx);
    for (uint32_t i = first; i < model->tensor_count && has_unique_name(description, idx); i++) {
        snprintf(alias, sizeof alias, "%s%s", description->layers[idx].name,
                 strchr(model->tensors[i].name, '.'));
        model->aliases[i] = strdup(alias);
        if (model->aliases[i] == NULL)
            return NN_ENOMEM;
    }
    return 0;
}

int nn_model_build(struct nn_model **out, const struct nn_description *description,
                   struct nn_error *error)
{
    return model_build(out, description, NULL, error);
}

int model_build(struct nn_model **out, const struct nn_description *description,
                const struct wiring *wiring, struct nn_error *error)
{
    struct nn_model *model = calloc(1, sizeof *model);

    if (model == NULL)
        return nn_fail(error, NN_ENOMEM, NULL, "not enough memory for a model");
    int err = graph_build(&model->graph, description, wiring, error);
    if (err < 0)
        goto out;
    model->tensors = calloc((size_t)model->graph.count * TENSORS_A_NODE, sizeof *model->tensors);
    model->aliases = calloc((size_t)model->graph.count * TENSORS_A_NODE, sizeof *model->aliases);
    err = model->tensors && model->aliases ? 0 : NN_ENOMEM;
    for (uint32_t i = 0; err == 0 && i < model->graph.count; i++)
        err = add_layer(model, description, i);
    if (err < 0) {
        err = nn_fail(error, NN_ENOMEM, NULL, "not enough memory for a model");
        goto out;
    }
    model->inputs = shape_size(model->graph.input);
    model->outputs = shape_size(model->graph.nodes[model->graph.count - 1].out);
    model->unfused = description->unfused;
    plan_steps(&model->plan, &model->graph, !model->unfused);
    *out = model;
    return 0;
out:
    nn_model_free(model);
    return err;
}

uint32_t model_layer_of(const struct nn_model *model, uint32_t tensor)
{
    return (uint32_t)strtoul(model->tensors[tensor].name, NULL, 10);
}

void nn_model_free(struct nn_model *model)
{
    if (model == NULL)
        return;
    for (uint32_t i = 0; model->aliases && i < model->tensor_count; i++)
        free(model->aliases[i]);
    nn_model_free(model->whole);
    free(model->aliases);
    free(model->tensors);
    free(model);
}

size_t nn_model_parameters(const struct nn_model *model)
{
    return model->parameters;
}

size_t nn_model_inputs(const struct nn_model *model)
{
    return model->inputs;
}

size_t nn_model_outputs(const struct nn_model *model)
{
    return model->outputs;
}

enum nn_loss_kind nn_model_loss(const struct nn_model *model)
{
    return model->graph.loss.kind;
}

struct nn_shape nn_model_shape(const struct nn_model *model)
{
    return model->graph.input;
}

uint32_t nn_model_tensors(const struct nn_model *model)
{
    return model->tensor_count;
}

struct nn_tensor nn_model_tensor(const struct nn_model *model, uint32_t idx)
{
    assert(idx < model->tensor_count);

    return model->tensors[idx];
}

double nn_model_flops(const struct nn_model *model)
{
    double flops = 0.0;

    for (uint32_t s = 0; s < model->plan.count; s++) {
        const struct plan_step *step = &model->plan.steps[s];

        /* Output and weight gradient; the gradient of the input only where someone needs it. */
        flops += (1.0 + !step->node->frozen + step->needs_dx[0]) * node_flops(step->node);
    }
    return flops;
}

uint32_t nn_model_layers(const struct nn_model *model)
{
    return model->graph.count;
}

struct nn_layer_report nn_model_layer(const struct nn_model *model, uint32_t idx)
{
    const struct node *node = &model->graph.nodes[idx];
    char prefix[16];
    struct nn_layer_report report = {.kind = kind_name(node->layer.kind),
                                     .out = node->out,
                                     .flops = node_flops(node),
                                     .step = UINT32_MAX};

    assert(idx < model->graph.count);
    const int len = snprintf(prefix, sizeof prefix, "%u.", idx);
    for (uint32_t i = 0; i < model->tensor_count; i++) {
        if (strncmp(model->tensors[i].name, prefix, (size_t)len) == 0)
            report.parameters += model->tensors[i].count;
    }
    if (node->layer.kind != NN_FLATTEN &&
        !(idx == model->graph.count - 1 && model->plan.fuses_last))
        report.step = (uint32_t)model->plan.made_by[idx];
    return report;
}
