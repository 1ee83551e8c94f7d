/* SPDX-License-Identifier: MIT */
/* Interval arithmetic over the layers.  A range may be too wide, but is never too narrow. */
#include <train/output_range.h>

#include <math.h>

static const struct range unbounded = {-HUGE_VAL, HUGE_VAL};

/* The minima of these functions, rounded down. */
static const double gelu_min = -0.171, silu_min = -0.279;

static size_t size_of(const struct nn_model *model, int32_t layer)
{
    struct nn_shape shape = nn_model_shape(model);

    if (layer >= 0)
        shape = nn_model_layer(model, (uint32_t)layer).out;
    return (size_t)shape.channels * shape.height * shape.width;
}

static struct range range_of_layer(const struct output_ranges *ranges, int32_t layer)
{
    return layer < 0 ? unbounded : ranges->layers[layer];
}

static struct range hull(struct range a, struct range b)
{
    return (struct range){fmin(a.low, b.low), fmax(a.high, b.high)};
}

static double leaky_relu(double x, double slope)
{
    return x < 0 ? slope * x : x;
}

static struct range normalized(const struct nn_layer *layer, struct range in)
{
    struct range out = {HUGE_VAL, -HUGE_VAL};

    for (uint32_t c = 0; c < layer->units; c++) {
        const double mean = (double)layer->mean[c], deviation = (double)layer->deviation[c];

        out = hull(out, (struct range){(in.low - mean) / deviation, (in.high - mean) / deviation});
    }
    return out;
}

/* `in` is the range of the layer's first input. */
static struct range apply(const struct output_ranges *ranges, const struct nn_node *node,
                          struct range in)
{
    const double value = node->layer.value;
    const struct range other = range_of_layer(ranges, node->inputs[1]);

    if (node->is_part_of_loss)
        return in;
    switch (node->layer.kind) {
    case NN_RELU:
        return (struct range){fmax(in.low, 0), fmax(in.high, 0)};
    case NN_LEAKY_RELU:
        return (struct range){leaky_relu(in.low, value), leaky_relu(in.high, value)};
    case NN_SIGMOID:
        return (struct range){value / (1 + exp(-in.low)), value / (1 + exp(-in.high))};
    case NN_TANH:
        return (struct range){value * tanh(in.low), value * tanh(in.high)};
    case NN_GELU:
        return (struct range){in.low < 0 ? gelu_min : 0, fmax(in.high, 0)};
    case NN_SILU:
        return (struct range){in.low < 0 ? silu_min : 0, fmax(in.high, 0)};
    case NN_SOFTMAX:
        return (struct range){size_of(ranges->model, node->inputs[0]) == 1 ? 1 : 0, 1};
    case NN_AVG_POOL: /* padding counts as 0 */
        return hull(in, (struct range){0, 0});
    case NN_ADD:
        return (struct range){in.low + other.low, in.high + other.high};
    case NN_CONCAT:
        return hull(in, other);
    case NN_NORMALIZE:
        return normalized(&node->layer, in);
    case NN_MAX_POOL:
    case NN_GLOBAL_POOL:
    case NN_FLATTEN:
    case NN_DROPOUT:
        return in;
    case NN_DENSE:
    case NN_CONV:
    case NN_BATCH_NORM:
    case NN_LAYER_NORM:
    case NN_KINDS:
        break;
    }
    return unbounded;
}

void output_ranges_init(struct output_ranges *ranges, const struct nn_model *model)
{
    ranges->model = model;
    for (uint32_t i = 0; i < nn_model_layers(model); i++) {
        struct nn_node node;

        nn_model_node(model, i, &node);
        ranges->layers[i] = apply(ranges, &node, range_of_layer(ranges, node.inputs[0]));
    }
}

static bool is_bounding(enum nn_kind kind)
{
    return kind == NN_RELU || kind == NN_SIGMOID || kind == NN_TANH || kind == NN_GELU ||
           kind == NN_SILU || kind == NN_SOFTMAX;
}

/* Whether an output's range follows from that of the input at the same place. */
static bool keeps_places(enum nn_kind kind)
{
    return is_bounding(kind) || kind == NN_LEAKY_RELU || kind == NN_FLATTEN || kind == NN_DROPOUT ||
           kind == NN_NORMALIZE;
}

/* Where one output comes from: a layer that mixes values, and those after it but for concat. */
struct path {
    int32_t source;
    uint32_t layers[NN_LAYERS_MAX]; /* the last one first */
    uint32_t count;
};

static void trace(struct path *path, const struct nn_model *model, size_t output)
{
    path->count = 0;
    path->source = (int32_t)nn_model_layers(model) - 1;
    while (path->source >= 0) {
        struct nn_node node;

        nn_model_node(model, (uint32_t)path->source, &node);
        if (node.layer.kind == NN_CONCAT) {
            const size_t first_size = size_of(model, node.inputs[0]);
            const bool is_second = output >= first_size;

            output -= is_second ? first_size : 0;
            path->source = node.inputs[is_second];
            continue;
        }
        if (!keeps_places(node.layer.kind))
            return;
        path->layers[path->count++] = (uint32_t)path->source;
        path->source = node.inputs[0];
    }
}

struct range output_range_of(const struct output_ranges *ranges, size_t output)
{
    struct path path;

    trace(&path, ranges->model, output);
    struct range range = range_of_layer(ranges, path.source);

    while (path.count > 0) {
        struct nn_node node;

        nn_model_node(ranges->model, path.layers[--path.count], &node);
        range = apply(ranges, &node, range);
    }
    return range;
}

bool output_ranges_are_bounded(const struct output_ranges *ranges)
{
    for (size_t k = 0; k < nn_model_outputs(ranges->model); k++) {
        const struct range range = output_range_of(ranges, k);

        if (isfinite(range.low) || isfinite(range.high))
            return true;
    }
    return false;
}

bool output_ranges_sum_to_one(const struct output_ranges *ranges)
{
    for (int32_t layer = (int32_t)nn_model_layers(ranges->model) - 1; layer >= 0;) {
        struct nn_node node;

        nn_model_node(ranges->model, (uint32_t)layer, &node);
        if (node.layer.kind != NN_FLATTEN && node.layer.kind != NN_DROPOUT)
            return node.layer.kind == NN_SOFTMAX && !node.is_part_of_loss;
        layer = node.inputs[0];
    }
    return false;
}

void output_range_causes(const struct output_ranges *ranges, size_t output,
                         bool is_cause[NN_LAYERS_MAX])
{
    bool contributes[NN_LAYERS_MAX] = {false};
    struct path path;

    trace(&path, ranges->model, output);
    for (uint32_t i = 0; i < path.count; i++)
        contributes[path.layers[i]] = true;
    if (path.source >= 0)
        contributes[path.source] = true;
    for (int32_t layer = (int32_t)nn_model_layers(ranges->model) - 1; layer >= 0; layer--) {
        const struct range range = ranges->layers[layer];
        const bool is_bounded = isfinite(range.low) || isfinite(range.high);
        struct nn_node node;

        if (!contributes[layer] || !is_bounded)
            continue;
        nn_model_node(ranges->model, (uint32_t)layer, &node);
        is_cause[layer] |= is_bounding(node.layer.kind) && !node.is_part_of_loss;
        /* After the source, the path has already chosen among the inputs of each concat. */
        for (uint32_t k = 0; layer <= path.source && k < node.input_count; k++) {
            if (node.inputs[k] >= 0)
                contributes[node.inputs[k]] = true;
        }
    }
}
