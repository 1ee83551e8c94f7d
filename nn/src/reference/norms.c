/* SPDX-License-Identifier: MIT */
/* Batch norm, layer norm, and normalization by constants.  An added 0 turns -0 into +0. */
#include "../formulas/deviation.h"
#include "layer.h"
#include "sums.h"

/* The floats of one channel: (y, x, sample). */
static size_t plane_of(const struct layer_pass *pass)
{
    return pass->floats / pass->node->in.channels;
}

/* ---------- batch norm: each channel over the leaf, as one row in lanes ---------- */

struct channel {
    size_t idx;
    size_t first, floats; /* its values */
    float mean, variance, inverse, scale;
};

static struct channel channel_of(const struct layer_pass *pass, size_t idx)
{
    const struct places *at = &pass->node->at;
    struct channel c = {.idx = idx,
                        .first = idx * plane_of(pass),
                        .floats = plane_of(pass),
                        .mean = pass->weights[at->mean + idx],
                        .variance = pass->weights[at->variance + idx]};

    if (pass->is_training && !pass->node->frozen) {
        const float *x = pass->x[0] + c.first;
        struct lanes squares = {{0}};

        c.mean = sum_in_lanes(x, 1, c.floats) / (float)c.floats;
        for (size_t i = 0; i < c.floats; i++)
            lanes_add_product(&squares, i, x[i] - c.mean, x[i] - c.mean);
        c.variance = lanes_total(squares) / (float)c.floats;
    }
    c.inverse = inverse_deviation((double)c.variance);
    c.scale = c.inverse * pass->weights[at->weight + idx];
    return c;
}

static void batch_forward(const struct layer_pass *pass)
{
    for (size_t idx = 0; idx < pass->node->in.channels; idx++) {
        const struct channel c = channel_of(pass, idx);

        for (size_t i = c.first; i < c.first + c.floats; i++)
            pass->y[i] = (pass->x[0][i] - c.mean) * c.scale + bias_of(pass, idx);
    }
}

/* The running statistics travel as gradients: for each sample, their distance from the leaf's. */
static void write_running_gradients(const struct layer_pass *pass, const struct channel *c)
{
    const size_t mean = pass->node->at.mean + c->idx, variance = pass->node->at.variance + c->idx;
    const float unbiased = c->floats == 1
                               ? pass->weights[variance]
                               : c->variance * ((float)c->floats / (float)(c->floats - 1));

    pass->grad[mean] = (float)pass->count * (pass->weights[mean] - c->mean);
    pass->grad[variance] = (float)pass->count * (pass->weights[variance] - unbiased);
}

static void trained_channel_backward(const struct layer_pass *pass, const struct channel *c)
{
    const float *x = pass->x[0] + c->first, *dy = pass->dy + c->first;
    struct lanes products = {{0}};

    for (size_t i = 0; i < c->floats; i++)
        lanes_add_product(&products, i, dy[i], x[i] - c->mean);
    const float sum = sum_in_lanes(dy, 1, c->floats), moment = lanes_total(products) * c->inverse;
    const float slope = c->scale * c->inverse * moment / (float)c->floats;
    const float shift = c->scale * sum / (float)c->floats;

    for (size_t i = 0; i < c->floats; i++)
        pass->dx[0][c->first + i] = dy[i] * c->scale - ((x[i] - c->mean) * slope + shift);
    pass->grad[pass->node->at.weight + c->idx] = moment;
    if (trains_bias(pass))
        pass->grad[pass->node->at.bias + c->idx] = sum;
    write_running_gradients(pass, c);
}

static void batch_backward(const struct layer_pass *pass)
{
    for (size_t idx = 0; idx < pass->node->in.channels; idx++) {
        const struct channel c = channel_of(pass, idx);

        if (!pass->node->frozen) {
            trained_channel_backward(pass, &c);
            continue;
        }
        for (size_t i = c.first; i < c.first + c.floats; i++)
            pass->dx[0][i] = pass->dy[i] * c.scale + 0.0f;
    }
}

const struct layer reference_batch_norm = {batch_forward, batch_backward};

/* ---------- layer norm: each sample over its values ---------- */

static float sample_mean(const struct layer_pass *pass, const float *x)
{
    const size_t values = shape_size(pass->node->in);
    struct lanes lanes = {{0}};
    float mean = 0.0f;

    if (has_partial_sums(pass->node)) {
        for (size_t v = 0; v < values; v++)
            lanes_add(&lanes, v, x[v * pass->count]);
        return lanes_total(lanes) / (float)values;
    }
    for (size_t v = 0; v < values; v++)
        mean += x[v * pass->count] / (float)values;
    return mean;
}

/* Writes a sample's values with mean 0 and variance 1 into `normal`, which is laid out as x.
 * Returns the inverse of their deviation. */
static float normalize_sample(const struct layer_pass *pass, size_t sample, float *normal)
{
    const size_t values = shape_size(pass->node->in), count = pass->count;
    const float *x = pass->x[0] + sample, mean = sample_mean(pass, x);
    struct lanes lanes = {{0}};
    float squares = 0.0f;

    for (size_t v = 0; v < values; v++) {
        const float square = (x[v * count] - mean) * (x[v * count] - mean);

        if (has_partial_sums(pass->node))
            lanes_add(&lanes, v, square);
        else
            squares += square;
    }
    if (has_partial_sums(pass->node))
        squares = lanes_total(lanes);
    const float inverse = inverse_deviation((double)squares / (double)values);

    for (size_t v = 0; v < values; v++)
        normal[v * count + sample] = (x[v * count] - mean) * inverse;
    return inverse;
}

static void layer_forward(const struct layer_pass *pass)
{
    const float *weight = pass->weights + pass->node->at.weight;

    assert(pass->count > 0);
    for (size_t sample = 0; sample < pass->count; sample++)
        normalize_sample(pass, sample, pass->y);
    for (size_t i = 0; i < pass->floats; i++)
        pass->y[i] = pass->y[i] * weight[i / pass->count] + bias_of(pass, i / pass->count);
}

/* Its sums go value after value, even where those of the forward pass have lanes. */
static void sample_backward(const struct layer_pass *pass, size_t sample, float *normal)
{
    const size_t values = shape_size(pass->node->in), count = pass->count;
    const float *weight = pass->weights + pass->node->at.weight;
    const float inverse = normalize_sample(pass, sample, normal);
    float mean = 0.0f, moment = 0.0f;

    for (size_t v = 0, i = sample; v < values; v++, i += count) {
        const float share = pass->dy[i] * weight[v] / (float)values;

        mean += share;
        moment += share * normal[i];
    }
    for (size_t v = 0, i = sample; v < values; v++, i += count)
        pass->dx[0][i] = inverse * (pass->dy[i] * weight[v] - mean - normal[i] * moment);
}

static void layer_backward(const struct layer_pass *pass)
{
    const size_t count = pass->count;
    float *normal = zeros(pass->floats);

    for (size_t sample = 0; sample < count; sample++)
        sample_backward(pass, sample, normal);
    for (size_t v = 0; pass->grad != NULL && v < shape_size(pass->node->in); v++) {
        const float *dy = pass->dy + v * count;
        struct lanes products = {{0}};

        for (size_t sample = 0; sample < count; sample++)
            lanes_add_product(&products, sample, dy[sample], normal[v * count + sample]);
        pass->grad[pass->node->at.weight + v] = lanes_total(products);
        if (trains_bias(pass))
            pass->grad[pass->node->at.bias + v] = sum_in_lanes(dy, 1, count);
    }
    nn_floats_free(normal);
}

const struct layer reference_layer_norm = {layer_forward, layer_backward};

/* ---------- by constants ---------- */

static void constant_forward(const struct layer_pass *pass)
{
    const struct nn_layer *layer = &pass->node->layer;

    for (size_t i = 0; i < pass->floats; i++) {
        const size_t c = i / plane_of(pass);

        pass->y[i] = (pass->x[0][i] - layer->mean[c]) * (1.0f / layer->deviation[c]) + 0.0f;
    }
}

static void constant_backward(const struct layer_pass *pass)
{
    const float *deviation = pass->node->layer.deviation;

    for (size_t i = 0; i < pass->floats; i++)
        pass->dx[0][i] = pass->dy[i] * (1.0f / deviation[i / plane_of(pass)]) + 0.0f;
}

const struct layer reference_normalize = {constant_forward, constant_backward};
