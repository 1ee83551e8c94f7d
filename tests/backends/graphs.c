/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: a graph grows by motifs, such as a convolution with some of the layers that can be fused
 * with it, or a branch that is joined again.  A layer whose kind is not allowed is left out, so
 * motifs look at the shape that they have reached, and do not assume one.
 */
#include "graphs.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

enum { SAMPLE = -1, WINOGRAD_CHANNELS = 16, VALUES_MAX = 1 << 18 };

struct builder {
    struct drawn_graph *graph;
    struct random *random;
    const struct graph_options *options;
    struct nn_shape shapes[GRAPH_LAYERS_MAX];
    int32_t tip; /* the layer that the next one reads */
};

static uint32_t between(struct builder *b, uint32_t low, uint32_t high)
{
    return random_between(b->random, low, high);
}

static bool one_in(struct builder *b, uint32_t count)
{
    return random_one_in(b->random, count);
}

static bool allows(const struct builder *b, enum nn_kind kind)
{
    return kind == NN_DENSE || (b->options->kinds >> kind & 1) != 0;
}

static struct nn_shape shape_at(const struct builder *b, int32_t layer)
{
    return layer == SAMPLE ? b->graph->description.input : b->shapes[layer];
}

static struct nn_shape tip_shape(const struct builder *b)
{
    return shape_at(b, b->tip);
}

static uint32_t values_of(struct nn_shape shape)
{
    return shape.channels * shape.height * shape.width;
}

static uint32_t side_of(struct nn_shape shape, int axis)
{
    return axis == 0 ? shape.height : shape.width;
}

/* ---------- layers ---------- */

static void append(struct builder *b, struct nn_layer layer, struct nn_shape out)
{
    const int32_t idx = (int32_t)b->graph->description.count;

    if (!allows(b, layer.kind))
        return;
    assert(idx < GRAPH_LAYERS_MAX);
    snprintf(b->graph->names[idx], sizeof b->graph->names[idx], "%u", (uint8_t)idx);
    layer.name = b->graph->names[idx];
    layer.from = b->tip == SAMPLE ? NULL : b->graph->names[b->tip];
    b->graph->layers[idx] = layer;
    b->shapes[idx] = out;
    b->tip = idx;
    b->graph->description.count++;
}

static void add_plain(struct builder *b, enum nn_kind kind, double value)
{
    append(b, (struct nn_layer){.kind = kind, .value = value}, tip_shape(b));
}

static void add_dense(struct builder *b, uint32_t units)
{
    append(b, (struct nn_layer){.kind = NN_DENSE, .units = units, .no_bias = one_in(b, 5)},
           (struct nn_shape){units, 1, 1});
}

static void add_norm(struct builder *b, enum nn_kind kind)
{
    append(b, (struct nn_layer){.kind = kind, .no_bias = one_in(b, 5)}, tip_shape(b));
}

/* One of those that can be fused. */
static void add_pointwise(struct builder *b)
{
    static const enum nn_kind kinds[] = {NN_RELU, NN_RELU, NN_LEAKY_RELU, NN_SIGMOID, NN_TANH};
    const enum nn_kind kind = RANDOM_PICK(b->random, kinds);

    add_plain(b, kind, kind != NN_RELU && one_in(b, 3) ? 0.1 * between(b, 1, 17) : 0.0);
}

static void add_activation(struct builder *b)
{
    if (one_in(b, 4))
        add_plain(b, one_in(b, 2) ? NN_GELU : NN_SILU, 0.0);
    else
        add_pointwise(b);
}

static void add_normalize(struct builder *b)
{
    struct nn_layer layer = {.kind = NN_NORMALIZE, .units = tip_shape(b).channels};

    if (layer.units > NN_NORMALIZED_MAX)
        return;
    for (uint32_t c = 0; c < layer.units; c++) {
        layer.mean[c] = 0.5f * random_float(b->random);
        layer.deviation[c] = 1.0f + 0.5f * random_float(b->random);
    }
    append(b, layer, tip_shape(b));
}

/* A convolution or a pool.  A kernel that is larger than the padded image is cut to fit. */
static void add_window(struct builder *b, struct nn_layer layer)
{
    uint32_t sides[2];

    for (int axis = 0; axis < 2; axis++) {
        const uint32_t padded = side_of(tip_shape(b), axis) + 2 * layer.pad[axis];

        if (layer.kernel[axis] > padded)
            layer.kernel[axis] = padded;
        if (layer.stride[axis] == 0)
            layer.stride[axis] = layer.kernel[axis];
        assert(layer.stride[axis] > 0);
        sides[axis] = (padded - layer.kernel[axis]) / layer.stride[axis] + 1;
    }
    const uint32_t channels = layer.kind == NN_CONV ? layer.units : tip_shape(b).channels;

    append(b, layer, (struct nn_shape){channels, sides[0], sides[1]});
}

static struct nn_layer draw_window(struct builder *b, enum nn_kind kind, uint32_t kernel_max)
{
    struct nn_layer layer = {.kind = kind};
    const bool has_stride = kind != NN_CONV || one_in(b, 3);

    for (int axis = 0; axis < 2; axis++) {
        layer.kernel[axis] = between(b, 1, kernel_max);
        layer.stride[axis] = has_stride ? between(b, 1, 3) : 1;
        layer.pad[axis] = between(b, 0, layer.kernel[axis] - 1);
    }
    if (one_in(b, 2)) {
        layer.kernel[1] = layer.kernel[0];
        layer.stride[1] = layer.stride[0];
        layer.pad[1] = layer.pad[0];
    }
    return layer;
}

/* Its windows neither overlap nor reach over the edge, so a convolution takes it along. */
static void add_plain_pool(struct builder *b)
{
    struct nn_layer layer = {.kind = NN_MAX_POOL, .kernel = {2, 2}};

    if (one_in(b, 3)) {
        layer.kernel[0] = between(b, 1, 3);
        layer.kernel[1] = between(b, 1, 3);
    }
    add_window(b, layer);
}

static void add_global_pool(struct builder *b)
{
    append(b, (struct nn_layer){.kind = NN_GLOBAL_POOL},
           (struct nn_shape){tip_shape(b).channels, 1, 1});
}

static void add_flatten(struct builder *b)
{
    append(b, (struct nn_layer){.kind = NN_FLATTEN},
           (struct nn_shape){values_of(tip_shape(b)), 1, 1});
}

static uint32_t draw_channels(struct builder *b)
{
    static const uint32_t large[] = {16, 24, 32, 33, 64, 64, 80, 128, 130};

    if (b->options->is_large)
        return RANDOM_PICK(b->random, large);
    if (b->options->family == GRAPH_WINOGRAD)
        return WINOGRAD_CHANNELS + (one_in(b, 2) ? between(b, 1, 5) : 0);
    return one_in(b, 6) ? between(b, 10, 18) : between(b, 1, 9);
}

static uint32_t draw_units(struct builder *b)
{
    static const uint32_t large[] = {64, 127, 128, 200, 256, 257, 512, 1000, 1024};

    if (b->options->is_large)
        return RANDOM_PICK(b->random, large);
    return b->options->family == GRAPH_WIDE ? between(b, 126, 200) : between(b, 1, 40);
}

/* It keeps the size of the image, unless it has a stride. */
static void add_square_conv(struct builder *b, uint32_t units, uint32_t kernel, uint32_t stride)
{
    add_window(b, (struct nn_layer){.kind = NN_CONV,
                                    .units = units,
                                    .kernel = {kernel, kernel},
                                    .stride = {stride, stride},
                                    .pad = {kernel / 2, kernel / 2},
                                    .no_bias = one_in(b, 3)});
}

static void add_any_conv(struct builder *b)
{
    const uint32_t channels = tip_shape(b).channels;
    struct nn_layer layer = draw_window(b, NN_CONV, one_in(b, 3) ? 5 : 3);

    layer.groups = 1;
    if (one_in(b, 5))
        layer.groups = channels; /* depthwise */
    else if (one_in(b, 3))
        layer.groups = channels % 2 == 0 ? 2 : channels % 3 == 0 ? 3 : 1;
    layer.units = (draw_channels(b) + layer.groups - 1) / layer.groups * layer.groups;
    layer.no_bias = one_in(b, 4);
    add_window(b, layer);
}

static void add_winograd_conv(struct builder *b)
{
    struct nn_layer layer = {.kind = NN_CONV, .kernel = {3, 3}, .stride = {1, 1}, .pad = {1, 1}};

    if (one_in(b, 3)) {
        layer.pad[0] = between(b, 0, 2);
        layer.pad[1] = between(b, 0, 2);
    }
    layer.units = draw_channels(b);
    layer.no_bias = one_in(b, 4);
    add_window(b, layer);
}

/* Joins the tip and an earlier layer, in either order. */
static void add_join(struct builder *b, enum nn_kind kind, int32_t other)
{
    struct nn_shape out = tip_shape(b);

    if (kind == NN_CONCAT)
        out.channels += shape_at(b, other).channels;
    if (one_in(b, 3)) {
        const int32_t tip = b->tip;

        b->tip = other;
        other = tip;
    }
    append(b, (struct nn_layer){.kind = kind, .with = b->graph->names[other]}, out);
}

/* ---------- motifs ---------- */

/* Some of the layers that the plan can fuse with a convolution. */
static void add_conv_tail(struct builder *b)
{
    const bool pools_first = one_in(b, 2);

    if (pools_first)
        add_plain_pool(b);
    if (one_in(b, pools_first ? 2 : 3))
        add_norm(b, NN_BATCH_NORM);
    if (!one_in(b, 4))
        add_activation(b);
    if (one_in(b, 4))
        add_plain_pool(b);
    else if (one_in(b, 4))
        add_window(b, draw_window(b, one_in(b, 2) ? NN_MAX_POOL : NN_AVG_POOL, 3));
}

/* A layer that keeps the shape. */
static void add_elementwise(struct builder *b)
{
    const uint32_t choice = between(b, 0, 6);

    if (choice == 0)
        add_plain(b, NN_SOFTMAX, 0.0);
    else if (choice == 1)
        add_plain(b, NN_DROPOUT, 0.1 * between(b, 0, 6));
    else if (choice == 2)
        add_norm(b, NN_LAYER_NORM);
    else if (choice == 3)
        add_norm(b, NN_BATCH_NORM);
    else if (choice == 4 && tip_shape(b).channels <= NN_NORMALIZED_MAX)
        add_normalize(b);
    else
        add_activation(b);
}

static void add_dense_block(struct builder *b)
{
    add_dense(b, draw_units(b));
    if (one_in(b, 2))
        add_elementwise(b);
    if (!one_in(b, 4))
        add_activation(b);
}

static void add_residual_block(struct builder *b)
{
    const bool projects = one_in(b, 3);
    const uint32_t channels = projects ? draw_channels(b) : tip_shape(b).channels;
    const uint32_t stride = projects ? between(b, 1, 2) : 1;
    int32_t shortcut = b->tip;

    if (b->tip == SAMPLE || !allows(b, NN_ADD))
        return;
    if (projects) {
        const int32_t start = b->tip;

        add_square_conv(b, channels, 1, stride);
        add_norm(b, NN_BATCH_NORM);
        shortcut = b->tip;
        b->tip = start;
    }
    add_square_conv(b, channels, 3, stride);
    add_norm(b, NN_BATCH_NORM);
    add_pointwise(b);
    if (!one_in(b, 5))
        add_square_conv(b, channels, one_in(b, 3) ? 1 : 3, 1);
    add_norm(b, NN_BATCH_NORM);
    if (one_in(b, 4))
        add_pointwise(b);
    add_join(b, NN_ADD, shortcut);
    if (one_in(b, 2))
        add_plain(b, NN_RELU, 0.0);
    else if (!one_in(b, 3))
        add_pointwise(b);
}

/* Up to two layers that keep the height and the width.  None joins a value with itself. */
static void add_branch(struct builder *b, uint32_t channels)
{
    const struct nn_shape in = tip_shape(b);

    if (one_in(b, 5))
        return;
    if (in.height * in.width == 1)
        add_dense(b, channels);
    else if (!one_in(b, 4))
        add_square_conv(b, channels, one_in(b, 2) ? 1 : 3, 1);
    if (one_in(b, 2))
        add_elementwise(b);
}

/* Two to four branches from one value, which then has as many readers. */
static void add_branches(struct builder *b)
{
    const int32_t start = b->tip;
    const uint32_t channels = tip_shape(b).channels;

    if (start == SAMPLE)
        return;
    if (one_in(b, 2))
        add_branch(b, channels);
    for (uint32_t joins = between(b, 1, 3); joins > 0; joins--) {
        const int32_t joined = b->tip;
        const bool can_add = tip_shape(b).channels == channels && allows(b, NN_ADD);
        const enum nn_kind kind = can_add && !one_in(b, 3) ? NN_ADD : NN_CONCAT;

        if (!allows(b, kind) || values_of(tip_shape(b)) > VALUES_MAX)
            return;
        b->tip = start;
        add_branch(b, kind == NN_ADD ? channels : draw_channels(b));
        add_join(b, kind, joined);
        if (one_in(b, 3))
            add_pointwise(b);
    }
}

static void add_any_motif(struct builder *b)
{
    const uint32_t choice = between(b, 0, 7);

    if (choice == 0) {
        add_window(b, draw_window(b, NN_MAX_POOL, 4));
    } else if (choice == 1) {
        add_window(b, draw_window(b, NN_AVG_POOL, 4));
    } else if (choice == 2) {
        add_branches(b);
    } else if (choice == 3) {
        add_norm(b, NN_BATCH_NORM);
        add_conv_tail(b);
    } else if (choice == 4) {
        add_any_conv(b);
    } else {
        add_elementwise(b);
    }
}

static void add_motif(struct builder *b)
{
    switch (b->options->family) {
    case GRAPH_DENSE:
    case GRAPH_WIDE:
        add_dense_block(b);
        return;
    case GRAPH_CONV:
        add_any_conv(b);
        add_conv_tail(b);
        return;
    case GRAPH_WINOGRAD:
        if (one_in(b, 4) && b->tip != SAMPLE) {
            add_residual_block(b);
            return;
        }
        add_winograd_conv(b);
        add_conv_tail(b);
        return;
    case GRAPH_RESIDUAL:
        add_residual_block(b);
        return;
    case GRAPH_JOINS:
        add_branches(b);
        return;
    case GRAPH_MIXED:
    case GRAPH_FAMILIES:
        add_any_motif(b);
        add_any_motif(b);
        return;
    }
}

/* ---------- whole graphs ---------- */

static struct nn_shape draw_input(struct builder *b)
{
    const enum graph_family family = b->options->family;
    const uint32_t side_max = b->options->is_large ? 33 : family == GRAPH_WINOGRAD ? 13 : 10;
    struct nn_shape input = {0, 1, 1};

    if (family == GRAPH_DENSE || family == GRAPH_WIDE || (family == GRAPH_JOINS && one_in(b, 3))) {
        input.channels = draw_units(b);
        return input;
    }
    input.channels = family == GRAPH_WINOGRAD && one_in(b, 2) ? draw_channels(b) : between(b, 1, 4);
    input.height = between(b, 3, side_max);
    input.width = between(b, 3, side_max);
    if (family == GRAPH_WINOGRAD && one_in(b, 4))
        input.height = input.width = side_max - 1; /* large enough for Winograd to predict too */
    return input;
}

/* A trained layer comes early, so that the later ones compute the gradients of their inputs. */
static void add_stem(struct builder *b)
{
    const enum graph_family family = b->options->family;
    const struct nn_shape in = tip_shape(b);

    if (one_in(b, 5))
        add_normalize(b);
    if (one_in(b, 8))
        add_plain(b, NN_DROPOUT, 0.2);
    if (family == GRAPH_DENSE || family == GRAPH_WIDE || family == GRAPH_CONV)
        return;
    if (family == GRAPH_WINOGRAD && in.channels >= WINOGRAD_CHANNELS)
        return;
    if (in.height * in.width == 1)
        add_dense(b, draw_units(b));
    else if (allows(b, NN_CONV))
        add_square_conv(b, draw_channels(b), family == GRAPH_RESIDUAL ? 3 : 1, 1);
    else
        add_norm(b, allows(b, NN_BATCH_NORM) ? NN_BATCH_NORM : NN_LAYER_NORM);
    if (one_in(b, 2))
        add_pointwise(b);
}

static bool has_weights(const struct drawn_graph *graph)
{
    for (size_t i = 0; i < graph->description.count; i++) {
        if (graph->layers[i].kind == NN_DENSE || graph->layers[i].kind == NN_CONV)
            return true;
    }
    return false;
}

static void add_head(struct builder *b)
{
    enum { OUTPUTS_MAX = 1100 };
    const enum nn_loss_kind loss = b->graph->description.loss.kind;

    if (one_in(b, 4))
        add_global_pool(b);
    if (one_in(b, 4)) {
        add_flatten(b);
        add_elementwise(b);
    }
    if (loss != NN_CROSS_ENTROPY && one_in(b, 3))
        add_dense(b, 1);
    else if (!one_in(b, 5) || !has_weights(b->graph) || values_of(tip_shape(b)) > OUTPUTS_MAX)
        add_dense(b, between(b, 2, 12));
    if (one_in(b, 3))
        add_plain(b, loss == NN_BCE ? NN_SIGMOID : NN_SOFTMAX, 0.0);
    else if (one_in(b, 8))
        add_activation(b);
}

static void draw_settings(struct builder *b)
{
    struct nn_description *description = &b->graph->description;

    description->input = draw_input(b);
    description->loss.kind = (enum nn_loss_kind)between(b, 0, NN_LOSSES - 1);
    if (description->loss.kind == NN_CROSS_ENTROPY && one_in(b, 2))
        description->loss.value = 0.1;
    if (description->loss.kind == NN_HUBER && one_in(b, 2))
        description->loss.value = 0.3;
    description->unfused = one_in(b, 6);
    description->fast_math = one_in(b, 2) || b->options->family == GRAPH_WINOGRAD;
    description->bf16_math = one_in(b, 5) && description->fast_math && b->options->may_round;
}

void graph_draw(struct drawn_graph *out, struct random *random, const struct graph_options *options)
{
    struct builder b = {.graph = out, .random = random, .options = options, .tip = SAMPLE};
    const bool is_costly = options->family == GRAPH_WINOGRAD || options->family == GRAPH_RESIDUAL ||
                           options->family == GRAPH_JOINS || options->family == GRAPH_WIDE;

    memset(out, 0, sizeof *out);
    out->description.layers = out->layers;
    draw_settings(&b);
    add_stem(&b);
    for (uint32_t motifs = between(&b, 1, is_costly ? 2 : 3); motifs > 0; motifs--)
        add_motif(&b);
    add_head(&b);
}
