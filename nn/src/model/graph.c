/* SPDX-License-Identifier: MIT */
/* From a list of layers to nodes whose inputs, shapes and places are known. */
#include "graph.h"

#include "../base/fail.h"

#include <assert.h>
#include <float.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

static const uint64_t parameters_max = (uint64_t)1 << 31;

static const char *const names[NN_KINDS] = {
    [NN_DENSE] = "dense",
    [NN_CONV] = "conv",
    [NN_MAX_POOL] = "max_pool",
    [NN_AVG_POOL] = "avg_pool",
    [NN_GLOBAL_POOL] = "global_pool",
    [NN_FLATTEN] = "flatten",
    [NN_RELU] = "relu",
    [NN_LEAKY_RELU] = "leaky_relu",
    [NN_SIGMOID] = "sigmoid",
    [NN_TANH] = "tanh",
    [NN_GELU] = "gelu",
    [NN_SILU] = "silu",
    [NN_SOFTMAX] = "softmax",
    [NN_DROPOUT] = "dropout",
    [NN_BATCH_NORM] = "batch_norm",
    [NN_LAYER_NORM] = "layer_norm",
    [NN_ADD] = "add",
    [NN_CONCAT] = "concat",
    [NN_NORMALIZE] = "normalize",
};

/* What is being built, for messages that name the place. */
struct build {
    struct graph *graph;
    const struct nn_description *description;
    const struct wiring *wiring;
    uint64_t parameters;
    struct nn_error *error;
};

static int refuse(const struct build *b, const char *key, const char *text)
{
    char place[64];

    snprintf(place, sizeof place, "layers[%u].%s", b->graph->count, key);
    return nn_fail(b->error, NN_EINVAL, place, "%s", text);
}

const char *kind_name(enum nn_kind kind)
{
    assert(kind < NN_KINDS);

    return names[kind];
}

bool kind_is_pointwise(enum nn_kind kind)
{
    return kind == NN_RELU || kind == NN_LEAKY_RELU || kind == NN_SIGMOID || kind == NN_TANH;
}

size_t shape_size(struct nn_shape shape)
{
    return (size_t)shape.channels * shape.height * shape.width;
}

bool node_has_weight(const struct node *node)
{
    enum nn_kind kind = node->layer.kind;

    return kind == NN_DENSE || kind == NN_CONV || kind == NN_BATCH_NORM || kind == NN_LAYER_NORM;
}

bool node_is_trained(const struct node *node)
{
    return node_has_weight(node) && !node->frozen;
}

struct places places_from(struct places at, size_t skipped)
{
    return (struct places){at.weight - skipped, at.bias - skipped, at.mean - skipped,
                           at.variance - skipped};
}

bool node_has_stride(const struct node *node)
{
    return node->layer.stride[0] > 1 || node->layer.stride[1] > 1;
}

size_t node_fan_in(const struct node *node)
{
    if (node->layer.kind == NN_DENSE)
        return shape_size(node->in);
    return (size_t)(node->in.channels / node->layer.groups) * node->layer.kernel[0] *
           node->layer.kernel[1];
}

double node_flops(const struct node *node)
{
    if (node->layer.kind != NN_DENSE && node->layer.kind != NN_CONV)
        return 0.0;
    return 2.0 * (double)node_fan_in(node) * (double)shape_size(node->out);
}

/* The number of the layer called `name`, which must come before. */
static int find(const struct build *b, const char *key, const char *name, int32_t *out)
{
    assert(name != NULL);

    for (uint32_t i = b->graph->count; i-- > 0;) {
        const char *other = b->description->layers[i].name;

        if (other != NULL && strcmp(other, name) == 0) {
            *out = (int32_t)i;
            return 0;
        }
    }
    return refuse(b, key, "does not name an earlier layer");
}

static struct nn_shape shape_of(const struct graph *graph, int32_t input)
{
    return input == NODE_SAMPLE ? graph->input : graph->nodes[input].out;
}

static int connect(const struct build *b, struct node *node)
{
    struct nn_layer *layer = &node->layer;
    bool joins = layer->kind == NN_ADD || layer->kind == NN_CONCAT;
    int err = 0;

    node->input[0] = (int32_t)b->graph->count - 1; /* NODE_SAMPLE for the first */
    node->input[1] = NODE_NONE;
    if (b->wiring != NULL)
        memcpy(node->input, b->wiring->input[node->idx], sizeof node->input);
    else if (layer->from != NULL)
        err = find(b, "from", layer->from, &node->input[0]);
    if (err == 0 && joins && layer->with == NULL)
        err = refuse(b, kind_name(layer->kind), "needs the name of another layer");
    if (err == 0 && !joins && layer->with != NULL)
        err = refuse(b, "with", "applies only to add and concat");
    if (err == 0 && joins && b->wiring == NULL)
        err = find(b, kind_name(layer->kind), layer->with, &node->input[1]);
    if (err == 0)
        node->in = shape_of(b->graph, node->input[0]);
    layer->name = layer->from = layer->with = NULL;
    return err;
}

/* One product after the other, so that none overflows. */
static bool is_too_large(struct nn_shape shape)
{
    const uint64_t plane = (uint64_t)shape.height * shape.width;

    return plane > GRAPH_VALUES_MAX || shape.channels * plane > GRAPH_VALUES_MAX;
}

/* Output of a window that slides over `in` values; 0: it does not fit. */
static uint32_t slide(const struct nn_layer *layer, int axis, uint32_t in)
{
    uint64_t padded = (uint64_t)in + 2 * (uint64_t)layer->pad[axis];

    if (layer->kernel[axis] > padded)
        return 0;
    return (uint32_t)((padded - layer->kernel[axis]) / layer->stride[axis]) + 1;
}

static int shape_window(const struct build *b, struct node *node)
{
    struct nn_layer *layer = &node->layer;
    const char *kernel = layer->kind == NN_CONV ? "kernel" : kind_name(layer->kind);

    if (is_too_large((struct nn_shape){node->in.channels, layer->kernel[0], layer->kernel[1]}))
        return refuse(b, kernel, "covers more than 2^24 values");
    for (int axis = 0; axis < 2; axis++) {
        if (layer->kernel[axis] == 0)
            return refuse(b, kernel, "is required and must be at least 1");
        if (layer->stride[axis] == 0)
            layer->stride[axis] = layer->kind == NN_CONV ? 1 : layer->kernel[axis];
        if (layer->pad[axis] >= layer->kernel[axis])
            return refuse(b, "pad", "must be smaller than the kernel");
    }
    node->out.channels = layer->kind == NN_CONV ? layer->units : node->in.channels;
    node->out.height = slide(layer, 0, node->in.height);
    node->out.width = slide(layer, 1, node->in.width);
    if (node->out.height == 0 || node->out.width == 0)
        return refuse(b, kernel, "is larger than the input image");
    return 0;
}

static int shape_conv(const struct build *b, struct node *node)
{
    struct nn_layer *layer = &node->layer;

    if (layer->groups == 0)
        layer->groups = 1;
    if (node->in.channels % layer->groups != 0 || layer->units % layer->groups != 0)
        return refuse(b, "groups", "must divide the input and output channels");
    return shape_window(b, node);
}

static int shape_join(const struct build *b, struct node *node)
{
    const struct nn_shape in = node->in, other = shape_of(b->graph, node->input[1]);
    char text[128];

    node->out = in;
    if (other.height != in.height || other.width != in.width ||
        (node->layer.kind == NN_ADD && other.channels != in.channels)) {
        snprintf(text, sizeof text,
                 "names a layer of shape %u x %u x %u, but the input is %u x %u x %u",
                 other.channels, other.height, other.width, in.channels, in.height, in.width);
        return refuse(b, kind_name(node->layer.kind), text);
    }
    if (node->layer.kind == NN_CONCAT)
        node->out.channels += other.channels;
    return 0;
}

static int shape_normalize(const struct build *b, struct node *node)
{
    const struct nn_layer *layer = &node->layer;
    char text[128];

    node->out = node->in;
    if (layer->units != node->in.channels || layer->units > NN_NORMALIZED_MAX) {
        snprintf(text, sizeof text,
                 "has values for %u channels, but its input has %u (allowed: the same, at most %d)",
                 layer->units, node->in.channels, NN_NORMALIZED_MAX);
        return refuse(b, "normalize", text);
    }
    for (uint32_t c = 0; c < layer->units; c++) {
        if (!isfinite(layer->mean[c]) || !isnormal(layer->deviation[c]) || layer->deviation[c] < 0)
            return refuse(b, "normalize", "needs finite means, and deviations above 0");
    }
    return 0;
}

static int check_value(const struct build *b, struct nn_layer *layer)
{
    if (!isfinite(layer->value))
        return refuse(b, kind_name(layer->kind), "must be a number");
    if (layer->kind == NN_DROPOUT && (layer->value < 0.0 || layer->value >= 1.0))
        return refuse(b, "dropout", "must be a probability: 0 or more, below 1");
    /* Of what falls somewhere the derivative does not follow from the output. */
    if (layer->value < 0.0)
        return refuse(b, kind_name(layer->kind), "must not be negative");
    if (layer->value == 0.0 && layer->kind == NN_LEAKY_RELU)
        layer->value = 0.01;
    if (layer->value == 0.0 && (layer->kind == NN_SIGMOID || layer->kind == NN_TANH))
        layer->value = 1.0;
    return 0;
}

static int shape_node(const struct build *b, struct node *node)
{
    switch (node->layer.kind) {
    case NN_DENSE:
        node->out = (struct nn_shape){node->layer.units, 1, 1};
        return 0;
    case NN_CONV:
        return shape_conv(b, node);
    case NN_MAX_POOL:
    case NN_AVG_POOL:
        return shape_window(b, node);
    case NN_GLOBAL_POOL: /* its window is the whole image */
        node->layer.kernel[0] = node->in.height;
        node->layer.kernel[1] = node->in.width;
        return shape_window(b, node);
    case NN_FLATTEN:
        node->out = (struct nn_shape){(uint32_t)shape_size(node->in), 1, 1};
        return 0;
    case NN_ADD:
    case NN_CONCAT:
        return shape_join(b, node);
    case NN_NORMALIZE:
        return shape_normalize(b, node);
    case NN_RELU:
    case NN_LEAKY_RELU:
    case NN_SIGMOID:
    case NN_TANH:
    case NN_GELU:
    case NN_SILU:
    case NN_SOFTMAX:
    case NN_DROPOUT:
    case NN_BATCH_NORM:
    case NN_LAYER_NORM:
    case NN_KINDS:
        break;
    }
    node->out = node->in;
    return check_value(b, &node->layer);
}

static size_t place(struct build *b, size_t count)
{
    size_t at = (size_t)b->parameters;

    b->parameters += count;
    return at;
}

/* Places what the node trains behind what is there. */
static int place_node(struct build *b, struct node *node)
{
    size_t units = node->layer.units;
    size_t weights;

    if (!node_has_weight(node))
        return 0;
    if (node->layer.kind == NN_DENSE || node->layer.kind == NN_CONV)
        weights = units * node_fan_in(node);
    else
        weights = units =
            node->layer.kind == NN_BATCH_NORM ? node->in.channels : shape_size(node->in);
    if (b->parameters + weights + 3 * units > parameters_max)
        return refuse(b, kind_name(node->layer.kind), "takes the model above 2^31 parameters");
    node->at.weight = place(b, weights);
    node->at.bias = place(b, node->layer.no_bias ? 0 : units);
    if (node->layer.kind == NN_BATCH_NORM) {
        node->at.mean = place(b, units);
        node->at.variance = place(b, units);
    }
    return 0;
}

static int add_node(struct build *b, const struct nn_layer *layer)
{
    struct node *node = &b->graph->nodes[b->graph->count];
    bool has_units = layer->kind == NN_DENSE || layer->kind == NN_CONV;

    *node = (struct node){.layer = *layer, .idx = b->graph->count};
    if (has_units && (layer->units < 1 || layer->units > GRAPH_UNITS_MAX))
        return refuse(b, kind_name(layer->kind), "must be an integer from 1 to 65536");
    int err = connect(b, node);
    if (err == 0)
        err = shape_node(b, node);
    if (err == 0 && is_too_large(node->out))
        err = refuse(b, kind_name(layer->kind), "outputs more than 2^24 values per sample");
    if (err == 0)
        err = place_node(b, node);
    b->graph->count++;
    return err;
}

/* Work whose result is thrown away is a mistake in the description. */
static int check_readers(const struct graph *graph, struct nn_error *error)
{
    bool is_read[GRAPH_NODES_MAX] = {false};

    is_read[graph->count - 1] = true;
    for (uint32_t i = graph->count; i-- > 0;) {
        const struct node *node = &graph->nodes[i];
        char place[32];

        snprintf(place, sizeof place, "layers[%u]", i);
        if (!is_read[i])
            return nn_fail(error, NN_EINVAL, place, "no later layer uses this layer's output");
        for (int k = 0; k < 2; k++) {
            if (node->input[k] >= 0)
                is_read[node->input[k]] = true;
        }
    }
    return 0;
}

static int take_input(struct graph *graph, struct nn_shape input, struct nn_error *error)
{
    input.height += input.height == 0;
    input.width += input.width == 0;
    graph->input = input;
    if (input.channels > 0 && !is_too_large(input))
        return 0;
    return nn_fail(error, NN_EINVAL, "input", "must be 1 to %d values in total", GRAPH_VALUES_MAX);
}

/* A number that the loss would not look at is a mistake in the description. */
static int take_loss(struct graph *graph, struct nn_loss loss, struct nn_error *error)
{
    static const double largest[NN_LOSSES] = {[NN_CROSS_ENTROPY] = 1.0, [NN_HUBER] = DBL_MAX};

    graph->loss = loss;
    if (loss.kind < NN_LOSSES && loss.value >= 0.0 && loss.value <= largest[loss.kind])
        return 0;
    return nn_fail(error, NN_EINVAL, "loss",
                   "takes a number from 0 to 1 (cross_entropy), above 0 (huber), or none");
}

static int add_nodes(struct build b)
{
    b.graph->count = 0;
    for (size_t i = 0; i < b.description->count; i++) {
        const int err = add_node(&b, &b.description->layers[i]);

        if (err < 0)
            return err;
        b.graph->nodes[i].fast_math = b.description->fast_math;
        b.graph->nodes[i].bf16_math = b.description->bf16_math;
    }
    return 0;
}

/* Extends the error of a layer that fits once the input is read as [height, width, channels]. */
static void explain_channels_last(struct build b)
{
    enum { IMAGE_CHANNELS_MAX = 4 };
    const struct nn_shape input = b.graph->input;
    const uint32_t failed_count = b.graph->count;
    struct nn_error *error = b.error;

    if (!error || input.width > IMAGE_CHANNELS_MAX || input.channels <= IMAGE_CHANNELS_MAX ||
        input.height <= IMAGE_CHANNELS_MAX)
        return;
    const struct nn_error cause = *error;

    b.error = NULL;
    b.graph->input = (struct nn_shape){input.width, input.channels, input.height};
    if (add_nodes(b) < 0 && b.graph->count <= failed_count)
        return;
    nn_fail(error, NN_EINVAL, cause.key,
            "%s; model.input [%u, %u, %u] means %u channels of %u x %u pixels; for channels-last "
            "images write [%u, %u, %u], and the data is transposed to match",
            cause.text, input.channels, input.height, input.width, input.channels, input.height,
            input.width, input.width, input.channels, input.height);
}

int graph_build(struct graph *out, const struct nn_description *description,
                const struct wiring *wiring, struct nn_error *error)
{
    const struct build b = {
        .graph = out, .description = description, .wiring = wiring, .error = error};
    bool trains = false;

    if (description->count < 1 || description->count > GRAPH_NODES_MAX)
        return nn_fail(error, NN_EINVAL, "layers", "must be 1 to %d layers", GRAPH_NODES_MAX);
    if (take_input(out, description->input, error) < 0 ||
        take_loss(out, description->loss, error) < 0)
        return NN_EINVAL;
    const int err = add_nodes(b);
    if (err < 0) {
        explain_channels_last(b);
        return err;
    }
    for (uint32_t i = 0; i < out->count; i++)
        trains |= node_has_weight(&out->nodes[i]);
    if (!trains)
        return nn_fail(error, NN_EINVAL, "layers", "nothing to train: no layer has weights");
    return check_readers(out, error);
}
