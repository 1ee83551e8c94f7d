/* SPDX-License-Identifier: MIT */
/* A convolution.  Its weight is (units, channels of a group, tap row, tap column). */
#include "image.h"
#include "sums.h"
#include "winograd.h"

struct tap {
    size_t unit, channel; /* the channel counts within the unit's group */
    uint32_t row, col;
};

static size_t group_channels(const struct node *node)
{
    return node->in.channels / node->layer.groups;
}

static size_t group_units(const struct node *node)
{
    return node->layer.units / node->layer.groups;
}

/* Of the group that has this unit. */
static size_t first_channel(const struct node *node, size_t unit)
{
    return unit / group_units(node) * group_channels(node);
}

/* ---------- forward ---------- */

static float output(const struct layer_pass *pass, struct position at)
{
    const struct node *node = pass->node;
    const struct image x = input_of(pass);
    const size_t unit = at.channel, first = first_channel(node, unit);
    const float *w = pass->weights + node->at.weight + unit * node_fan_in(node);
    struct chain chain = {bias_of(pass, unit), pass->is_training && rounded_applies(node)};

    for (at.channel = first; at.channel < first + group_channels(node); at.channel++) {
        for (uint32_t row = 0; row < node->layer.kernel[0]; row++) {
            for (uint32_t col = 0; col < node->layer.kernel[1]; col++)
                chain_add(&chain, *w++, value_at(&x, tap_position(&node->layer, at, row, col)));
        }
    }
    return chain.sum;
}

static void forward(const struct layer_pass *pass)
{
    if (pass->is_training ? winograd_applies(pass->node) : winograd_predicts(pass->node)) {
        reference_winograd_output(pass);
        return;
    }
    for (size_t i = 0; i < pass->floats; i++)
        pass->y[i] = output(pass, position_of(pass->node->out, pass->count, i));
}

/* ---------- backward ---------- */

/* Finds the output, along one axis, whose tap reads this pixel.  It may lie outside of the image.
 * False: the stride takes the tap past the pixel. */
static bool find_output(const struct nn_layer *layer, int axis, int64_t pixel, uint32_t tap,
                        int64_t *output)
{
    const int64_t distance = pixel + layer->pad[axis] - tap;

    *output = distance / layer->stride[axis];
    return distance % layer->stride[axis] == 0;
}

/* A chain over (tap row, unit, tap column), with the taps from the last to the first. */
static float input_gradient(const struct layer_pass *pass, struct position at)
{
    const struct node *node = pass->node;
    const struct nn_layer *layer = &node->layer;
    const struct image dy = output_gradient_of(pass);
    const size_t taps = (size_t)layer->kernel[0] * layer->kernel[1], fan_in = node_fan_in(node);
    const size_t first = at.channel / group_channels(node) * group_units(node);
    const size_t end = first + group_units(node);
    const float *w = pass->weights + node->at.weight + at.channel % group_channels(node) * taps;
    struct chain chain = {0.0f, rounded_applies(node)};
    struct position from = {.sample = at.sample};

    for (uint32_t row = layer->kernel[0]; row-- > 0;) {
        if (!find_output(layer, 0, at.y, row, &from.y))
            continue;
        for (from.channel = first; from.channel < end; from.channel++) {
            const float *w_row = w + from.channel * fan_in + (size_t)row * layer->kernel[1];

            for (uint32_t col = layer->kernel[1]; col-- > 0;) {
                if (find_output(layer, 1, at.x, col, &from.x))
                    chain_add(&chain, w_row[col], value_at(&dy, from));
            }
        }
    }
    return chain.sum;
}

/* The floats of a channel of dy. */
static size_t plane_of(const struct layer_pass *pass)
{
    return (size_t)pass->node->out.height * pass->node->out.width * pass->count;
}

/* Goes through the unit's dy in the order (y, x, sample): in lanes, or if rounded in one chain. */
static float weight_gradient(const struct layer_pass *pass, struct tap tap)
{
    const struct node *node = pass->node;
    const struct image x = input_of(pass);
    const size_t row_floats = plane_of(pass) / conv_sum_rows(node, pass->pool);
    const float *dy = pass->dy + tap.unit * plane_of(pass);
    struct position at = {.channel = first_channel(node, tap.unit) + tap.channel};
    struct chain chain = {0.0f, rounded_applies(node)};
    struct lanes lanes = {{0}};
    size_t i = 0;

    assert(row_floats > 0);
    for (at.y = 0; at.y < node->out.height; at.y++) {
        for (at.x = 0; at.x < node->out.width; at.x++) {
            for (at.sample = 0; at.sample < pass->count; at.sample++, i++) {
                const float input = value_at(&x, tap_position(&node->layer, at, tap.row, tap.col));

                if (chain.rounds)
                    chain_add(&chain, dy[i], input);
                else
                    lanes_add_product(&lanes, i % row_floats, dy[i], input);
            }
        }
    }
    return chain.rounds ? chain.sum : lanes_total(lanes);
}

static struct tap tap_of(const struct node *node, size_t weight)
{
    const uint32_t *kernel = node->layer.kernel;
    const size_t row = weight / kernel[1], channel = row / kernel[0];

    return (struct tap){channel / group_channels(node), channel % group_channels(node),
                        (uint32_t)(row % kernel[0]), (uint32_t)(weight % kernel[1])};
}

static void backward(const struct layer_pass *pass)
{
    const struct node *node = pass->node;
    const size_t rows = conv_sum_rows(node, pass->pool), plane = plane_of(pass);

    for (size_t unit = 0; trains_bias(pass) && unit < node->layer.units; unit++)
        pass->grad[node->at.bias + unit] =
            sum_in_lanes(pass->dy + unit * plane, rows, plane / rows);
    if (winograd_applies(node)) {
        reference_winograd_input_gradient(pass);
        if (pass->grad != NULL)
            reference_winograd_weight_gradient(pass);
        return;
    }
    for (size_t i = 0; i < shape_size(node->in) * pass->count; i++)
        pass->dx[0][i] = input_gradient(pass, position_of(node->in, pass->count, i));
    for (size_t i = 0; pass->grad != NULL && i < node->layer.units * node_fan_in(node); i++)
        pass->grad[node->at.weight + i] = weight_gradient(pass, tap_of(node, i));
}

const struct layer reference_conv = {forward, backward};
