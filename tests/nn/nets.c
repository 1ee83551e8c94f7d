/* SPDX-License-Identifier: MIT */
#include "nets.h"

#include "nn/src/model/graph.h"
#include "reference.h"

#include <assert.h>

struct dice {
    uint64_t seed, thrown;
};

/* 0 ... below - 1 */
static uint32_t throw(struct dice * dice, uint32_t below)
{
    uint32_t words[4];

    nn_philox(dice->seed, dice->thrown++, 1, words);
    return words[0] % below;
}

static struct nn_shape shape_of(const struct net *net, size_t layer)
{
    struct ref_net ref;

    ref_open(&ref, &net->description);
    return ref.nodes[layer].out;
}

static void add_layer(struct net *net, struct nn_layer layer)
{
    const size_t idx = net->description.count++;

    assert(idx < NETS_LAYERS_MAX);
    snprintf(net->names[idx], sizeof net->names[idx], "n%zu", idx);
    layer.name = net->names[idx];
    net->layers[idx] = layer;
}

static void draw_window(struct dice *dice, struct nn_shape in, struct nn_layer *layer)
{
    const uint32_t size[2] = {in.height, in.width};

    for (int axis = 0; axis < 2; axis++) {
        layer->kernel[axis] = 1 + throw(dice, size[axis] < 3 ? size[axis] : 3);
        layer->stride[axis] = throw(dice, 4); /* 0: the default */
        layer->pad[axis] = throw(dice, layer->kernel[axis]);
    }
}

/* Any layer that reads one other; nearly: too many are hard to follow for a float. */
static struct nn_layer draw_layer(struct dice *dice, struct nn_shape in)
{
    static const double values[] = {0.0, 0.3, 1.7};
    struct nn_layer layer = {.kind = (enum nn_kind) throw(dice, NN_ADD)};

    if (layer.kind == NN_DENSE)
        layer.units = 1 + throw(dice, 9);
    if (layer.kind == NN_CONV || layer.kind == NN_MAX_POOL || layer.kind == NN_AVG_POOL)
        draw_window(dice, in, &layer);
    if (layer.kind == NN_CONV) {
        layer.groups = in.channels % 3 == 0 ? 3 : in.channels % 2 == 0 ? 2 : 0;
        layer.groups *= throw(dice, 2);
        layer.units = (layer.groups == 0 ? 1 : layer.groups) * (1 + throw(dice, 3));
    }
    if (layer.kind == NN_DENSE || layer.kind == NN_CONV)
        layer.no_bias = throw(dice, 3) == 0;
    if (layer.kind == NN_DROPOUT)
        layer.value = 0.3;
    if (layer.kind == NN_LEAKY_RELU || layer.kind == NN_SIGMOID || layer.kind == NN_TANH)
        layer.value = values[throw(dice, 3)];
    return layer;
}

/* A layer that leaves the shape as it is. */
static struct nn_layer draw_plain(struct dice *dice, struct nn_shape in)
{
    static const enum nn_kind kinds[] = {NN_RELU, NN_SILU, NN_BATCH_NORM, NN_TANH};

    if (throw(dice, 2) == 0)
        return (struct nn_layer){.kind = kinds[throw(dice, 4)]};
    return (struct nn_layer){
        .kind = NN_CONV, .units = in.channels, .kernel = {3, 3}, .pad = {1, 1}};
}

/* The last layer meets an earlier one of the same size, or what a layer of its own makes of that.
 */
static void draw_branch(struct dice *dice, struct net *net)
{
    const size_t last = net->description.count - 1, other = throw(dice, (uint32_t)last + 1);
    const struct nn_shape a = shape_of(net, last), b = shape_of(net, other);
    struct nn_layer join = {.kind = NN_CONCAT, .with = net->names[other]};

    if (a.height != b.height || a.width != b.width || a.channels + b.channels > 12)
        return;
    if (a.channels == b.channels && throw(dice, 3) > 0)
        join.kind = NN_ADD;
    if (throw(dice, 2) == 0) {
        struct nn_layer side = draw_plain(dice, b);

        side.from = net->names[other];
        add_layer(net, side);
        join.with = net->names[last];
    }
    add_layer(net, join);
}

void net_draw(struct net *net, uint64_t seed)
{
    static const double values[] = {0.0, 0.1, 0.5};
    struct dice dice = {.seed = seed};
    struct nn_shape shape = {1 + throw(&dice, 4), 1 + throw(&dice, 7), 1 + throw(&dice, 7)};
    const uint32_t steps = throw(&dice, 7);

    if (throw(&dice, 4) == 0)
        shape = (struct nn_shape){1 + throw(&dice, 23), 1, 1};
    *net = (struct net){.description = {.input = shape, .layers = net->layers}};
    for (uint32_t i = 0; i < steps; i++) {
        add_layer(net, draw_layer(&dice, shape));
        if (throw(&dice, 3) == 0)
            draw_branch(&dice, net);
        shape = shape_of(net, net->description.count - 1);
    }
    add_layer(net, (struct nn_layer){.kind = NN_DENSE, .units = 2 + throw(&dice, 7)});
    if (throw(&dice, 4) == 0)
        add_layer(net, (struct nn_layer){.kind = throw(&dice, 2) ? NN_SOFTMAX : NN_SIGMOID});
    net->description.loss = (struct nn_loss){.kind = (enum nn_loss_kind) throw(&dice, NN_LOSSES),
                                             .value = values[throw(&dice, 3)]};
    if (net->description.loss.kind == NN_MSE || net->description.loss.kind == NN_BCE)
        net->description.loss.value = 0.0;
}

void net_draw_fast(struct net *net, uint64_t seed)
{
    struct dice dice = {.seed = seed};
    const uint32_t least = seed % 7 == 0 ? 97 : 16; /* channels; many are cut into blocks */
    const struct nn_shape input = {least + throw(&dice, 40), 10 + throw(&dice, 4),
                                   10 + throw(&dice, 4)};
    struct nn_layer conv = {.kind = NN_CONV, .kernel = {3, 3}};

    *net = (struct net){.description = {.input = input, .layers = net->layers, .fast_math = true}};
    for (int i = 0; i < 2; i++) {
        conv.units = least + throw(&dice, 40);
        conv.pad[0] = throw(&dice, 3);
        conv.pad[1] = throw(&dice, 3);
        conv.no_bias = throw(&dice, 2) == 0;
        add_layer(net, conv);
        if (throw(&dice, 2) == 0)
            add_layer(net, (struct nn_layer){.kind = throw(&dice, 2) ? NN_TANH : NN_BATCH_NORM});
    }
    if (throw(&dice, 2) == 0)
        add_layer(net, (struct nn_layer){.kind = NN_MAX_POOL, .kernel = {2, 1 + throw(&dice, 2)}});
    const char *shortcut = net->names[net->description.count - 1];

    conv.pad[0] = conv.pad[1] = 1;
    add_layer(net, conv);
    add_layer(net, (struct nn_layer){.kind = NN_ADD, .with = shortcut});
    add_layer(net, (struct nn_layer){.kind = NN_DENSE, .units = 3});
    net->description.loss.kind = NN_MSE;
}

void net_draw_joins(struct net *net, uint64_t seed)
{
    struct dice dice = {.seed = seed};
    const struct nn_shape input = {1 + throw(&dice, 2), 4, 4};

    *net = (struct net){.description = {.input = input, .layers = net->layers}};
    add_layer(net, (struct nn_layer){.kind = NN_LAYER_NORM});
    for (int i = 0; i < 7; i++) {
        if (throw(&dice, 3) > 0)
            add_layer(net, draw_plain(&dice, shape_of(net, net->description.count - 1)));
        draw_branch(&dice, net);
    }
    add_layer(net, (struct nn_layer){.kind = NN_DENSE, .units = 3});
    net->description.loss.kind = NN_MSE;
}

static void print_pair(const char *key, const uint32_t pair[2], FILE *out)
{
    if (pair[0] != 0 || pair[1] != 0)
        fprintf(out, "\"%s\":[%u,%u],", key, pair[0], pair[1]);
}

static void print_layer(const struct nn_layer *l, FILE *out)
{
    const char *kind = kind_name(l->kind);

    fputc('{', out);
    if (l->groups != 0)
        fprintf(out, "\"groups\":%u,", l->groups);
    if (l->no_bias)
        fprintf(out, "\"bias\":false,");
    if (l->name != NULL)
        fprintf(out, "\"name\":\"%s\",", l->name);
    if (l->from != NULL)
        fprintf(out, "\"from\":\"%s\",", l->from);
    print_pair("stride", l->stride, out);
    print_pair("pad", l->pad, out);
    if (l->kind == NN_MAX_POOL || l->kind == NN_AVG_POOL)
        fprintf(out, "\"%s\":[%u,%u]}", kind, l->kernel[0], l->kernel[1]);
    else if (l->with != NULL)
        fprintf(out, "\"%s\":\"%s\"}", kind, l->with);
    else if (l->value != 0.0)
        fprintf(out, "\"%s\":%g}", kind, l->value);
    else if (l->units == 0)
        fprintf(out, "\"%s\":true}", kind);
    else {
        print_pair("kernel", l->kernel, out);
        fprintf(out, "\"%s\":%u}", kind, l->units);
    }
}

void net_print(const struct nn_description *description, FILE *out)
{
    static const char *const losses[] = {"cross_entropy", "mse", "bce", "huber"};
    const struct nn_shape shape = description->input;

    fprintf(out, "{\"input\":[%u,%u,%u],\"loss\":{\"%s\":%g},\"layers\":[", shape.channels,
            shape.height, shape.width, losses[description->loss.kind], description->loss.value);
    for (size_t i = 0; i < description->count; i++) {
        if (i > 0)
            fputc(',', out);
        print_layer(&description->layers[i], out);
    }
    fprintf(out, "],\"math\":\"%s\"}", description->fast_math ? "fast" : "standard");
}

float net_value(uint64_t seed, uint64_t idx)
{
    uint32_t words[4];

    nn_philox(seed, idx, 0, words);
    return (float)(int32_t)words[0] * 0x1p-31f;
}

void net_weights(const struct nn_model *model, uint64_t seed, float *weights)
{
    for (uint32_t t = 0; t < nn_model_tensors(model); t++) {
        const struct nn_tensor tensor = nn_model_tensor(model, t);

        for (size_t i = tensor.offset; i < tensor.offset + tensor.count; i++) {
            weights[i] = 0.8f * net_value(seed, i);
            if (tensor.moving)
                weights[i] = weights[i] < 0.0f ? 0.1f - weights[i] : 0.1f + weights[i];
        }
    }
}
