/* SPDX-License-Identifier: MIT */
/* The layers without a sum: activations, dropout, add and concat. */
#include "../formulas/activations.h"
#include "layer.h"

#include <math.h>
#include <string.h>

/* ---------- activations ---------- */

static float activate(const struct node *node, float x)
{
    const enum nn_kind kind = node->layer.kind;
    const float value = (float)node->layer.value;

    if (kind == NN_RELU)
        relu(&x, value);
    else if (kind == NN_LEAKY_RELU)
        leaky_relu(&x, value);
    else if (kind == NN_SIGMOID)
        node->fast_math ? fast_sigmoid(&x, value) : sigmoid(&x, value);
    else if (kind == NN_TANH)
        node->fast_math ? fast_tanh(&x, value) : scaled_tanh(&x, value);
    else if (kind == NN_GELU)
        node->fast_math ? fast_gelu(&x, value) : gelu(&x, value);
    else
        node->fast_math ? fast_silu(&x, value) : silu(&x, value);
    return x;
}

/* GELU and SiLU take their slope from the input, and the others from the output. */
static float times_slope(const struct node *node, float dy, float x, float y)
{
    const enum nn_kind kind = node->layer.kind;
    const float value = (float)node->layer.value;

    if (kind == NN_RELU)
        relu_slope(&dy, &y, value);
    else if (kind == NN_LEAKY_RELU)
        leaky_relu_slope(&dy, &y, value);
    else if (kind == NN_SIGMOID)
        sigmoid_slope(&dy, &y, value);
    else if (kind == NN_TANH)
        scaled_tanh_slope(&dy, &y, value);
    else if (kind == NN_GELU)
        gelu_slope(&dy, &x, value);
    else
        silu_slope(&dy, &x, value);
    return dy;
}

static void activation_forward(const struct layer_pass *pass)
{
    for (size_t i = 0; i < pass->floats; i++)
        pass->y[i] = activate(pass->node, pass->x[0][i]);
}

static void activation_backward(const struct layer_pass *pass)
{
    for (size_t i = 0; i < pass->floats; i++)
        pass->dx[0][i] = times_slope(pass->node, pass->dy[i], pass->x[0][i], pass->y[i]);
}

const struct layer reference_activation = {activation_forward, activation_backward};

/* ---------- dropout ---------- */

/* The factor of a float: 0 if it is dropped.  It depends on the seed, the step, the sample's id,
 * the layer and the value's index, and not on the sample's place in the leaf. */
static float mask_of(const struct layer_pass *pass, size_t idx)
{
    const uint64_t purpose = (uint64_t)0x6472
                             << 48; /* keeps it apart from other uses of the seed */
    const struct nn_batch *batch = pass->batch;
    const size_t value = idx / pass->count, sample = idx % pass->count;
    const double chance = pass->node->layer.value;
    const uint32_t limit = (uint32_t)fmin(ceil(chance * 0x1p32), UINT32_MAX);
    uint32_t key[4], words[4];

    nn_philox(batch->seed, batch->ids ? batch->ids[sample] : sample, purpose | batch->step, key);
    nn_philox((uint64_t)key[1] << 32 | key[0], value / 4, pass->node->idx, words);
    return words[value % 4] < limit ? 0.0f : (float)(1.0 / (1.0 - chance));
}

static void dropout_forward(const struct layer_pass *pass)
{
    for (size_t i = 0; i < pass->floats; i++)
        pass->y[i] = pass->is_training ? pass->x[0][i] * mask_of(pass, i) : pass->x[0][i];
}

static void dropout_backward(const struct layer_pass *pass)
{
    for (size_t i = 0; i < pass->floats; i++)
        pass->dx[0][i] = pass->dy[i] * mask_of(pass, i);
}

const struct layer reference_dropout = {dropout_forward, dropout_backward};

/* ---------- joins ---------- */

static void add_forward(const struct layer_pass *pass)
{
    for (size_t i = 0; i < pass->floats; i++)
        pass->y[i] = pass->x[0][i] + pass->x[1][i];
}

static void add_backward(const struct layer_pass *pass)
{
    memcpy(pass->dx[0], pass->dy, pass->floats * sizeof(float));
    memcpy(pass->dx[1], pass->dy, pass->floats * sizeof(float));
}

const struct layer reference_add = {add_forward, add_backward};

static void concat_forward(const struct layer_pass *pass)
{
    const size_t first = shape_size(pass->node->in) * pass->count;

    memcpy(pass->y, pass->x[0], first * sizeof(float));
    memcpy(pass->y + first, pass->x[1], (pass->floats - first) * sizeof(float));
}

static void concat_backward(const struct layer_pass *pass)
{
    const size_t first = shape_size(pass->node->in) * pass->count;

    memcpy(pass->dx[0], pass->dy, first * sizeof(float));
    memcpy(pass->dx[1], pass->dy + first, (pass->floats - first) * sizeof(float));
}

const struct layer reference_concat = {concat_forward, concat_backward};
