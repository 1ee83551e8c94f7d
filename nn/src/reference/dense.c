/* SPDX-License-Identifier: MIT */
/* y (units, count) = W (units, inputs) x (inputs, count) + b */
#include "layer.h"
#include "sums.h"

static float output(const struct layer_pass *pass, size_t unit, size_t sample)
{
    const size_t inputs = shape_size(pass->node->in), count = pass->count;
    const float *w = pass->weights + pass->node->at.weight + unit * inputs, *x = pass->x[0];
    struct chain chain = {bias_of(pass, unit), pass->is_training && rounded_applies(pass->node)};

    if (dense_sums_in_lanes(count) && !chain.rounds) {
        struct lanes lanes = {{0}};

        for (size_t i = 0; i < inputs; i++)
            lanes_add_product(&lanes, i, w[i], x[i * count + sample]);
        return pass->node->layer.no_bias ? lanes_total(lanes)
                                         : lanes_total(lanes) + bias_of(pass, unit);
    }
    for (size_t i = 0; i < inputs; i++)
        chain_add(&chain, w[i], x[i * count + sample]);
    return chain.sum;
}

static void forward(const struct layer_pass *pass)
{
    for (size_t i = 0; i < pass->floats; i++)
        pass->y[i] = output(pass, i / pass->count, i % pass->count);
}

static float input_gradient(const struct layer_pass *pass, size_t input, size_t sample)
{
    const size_t inputs = shape_size(pass->node->in);
    const float *w = pass->weights + pass->node->at.weight;
    struct chain chain = {0.0f, rounded_applies(pass->node)};

    for (size_t unit = 0; unit < pass->node->layer.units; unit++)
        chain_add(&chain, w[unit * inputs + input], pass->dy[unit * pass->count + sample]);
    return chain.sum;
}

static float weight_gradient(const struct layer_pass *pass, size_t unit, size_t input)
{
    const size_t count = pass->count;
    struct chain chain = {0.0f, rounded_applies(pass->node)};

    for (size_t sample = 0; sample < count; sample++)
        chain_add(&chain, pass->dy[unit * count + sample], pass->x[0][input * count + sample]);
    return chain.sum;
}

static void backward(const struct layer_pass *pass)
{
    const struct node *node = pass->node;
    const size_t inputs = shape_size(node->in), units = node->layer.units, count = pass->count;

    for (size_t i = 0; i < inputs * count; i++)
        pass->dx[0][i] = input_gradient(pass, i / count, i % count);
    for (size_t i = 0; pass->grad != NULL && i < units * inputs; i++)
        pass->grad[node->at.weight + i] = weight_gradient(pass, i / inputs, i % inputs);
    for (size_t unit = 0; trains_bias(pass) && unit < units; unit++)
        pass->grad[node->at.bias + unit] = sum_in_lanes(pass->dy + unit * count, 1, count);
}

const struct layer reference_dense = {forward, backward};
