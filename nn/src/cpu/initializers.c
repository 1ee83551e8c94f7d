/* SPDX-License-Identifier: MIT */
/*
 * Kaiming (He et al. 2015, by fan-in), Xavier (Glorot and Bengio 2010), LeCun (1998) and orthogonal
 * weights (Saxe et al. 2013) from Philox.
 */
#include "initializers.h"

#include "../model/model.h"
#include "kernels/steps.h"

#include <assert.h>

/* ---------- orthogonal ---------- */

static void scale(float *x, double factor, size_t count)
{
    for (size_t i = 0; i < count; i++)
        x[i] = (float)(factor * (double)x[i]);
}

/* Makes the rows of x (count, len), at most as many as they are long, orthogonal and `length` long.
 * Gram and Schmidt, each row twice: once leaves a part of the others in one that was nearly a
 * combination of them (Giraud et al. 2005). */
static void orthogonalize(float *x, size_t count, size_t len, double length)
{
    const struct steps *steps = steps_best();

    for (size_t a = 0; a < count; a++) {
        float *row = x + a * len;

        for (size_t i = 0; i < 2 * a; i++) {
            const float *other = x + i % a * len;

            steps->subtract(row, other, steps->dot(row, other, len) / (length * length), len);
        }
        scale(row, length / __builtin_sqrt(steps->dot(row, row, len)), len);
    }
}

/* x (rows, cols) becomes (cols, rows) where it lies: each value drives out the one in its new
 * place, round by round, and the first of a round begins it. */
static void transpose(float *x, uint64_t rows, uint64_t cols)
{
    const uint64_t last = rows * cols - 1;

    for (uint64_t first = 1; first < last; first++) {
        uint64_t at = first;
        float moved = x[first];

        do
            at = at * rows % last;
        while (at > first);
        if (at < first)
            continue;
        do {
            float next;

            at = at * rows % last;
            next = x[at];
            x[at] = moved;
            moved = next;
        } while (at != first);
    }
}

static void orthogonal(const struct init_stream *stream, const struct init_shape *shape,
                       double factor, float *out)
{
    const bool wide = shape->rows <= shape->cols;
    const size_t count = wide ? shape->rows : shape->cols;
    const size_t len = wide ? shape->cols : shape->rows;

    init_normal(stream, 1.0, out, count * len);
    orthogonalize(out, count, len, factor);
    if (!wide)
        transpose(out, count, len);
}

/* ---------- all kinds ---------- */

static void constant(double value, float *out, size_t count)
{
    for (size_t i = 0; i < count; i++)
        out[i] = (float)value;
}

void init_fill(const struct nn_init *init, const struct init_stream *stream,
               const struct init_shape *shape, float *out)
{
    const size_t count = shape->rows * shape->cols;
    const double factor = init->value == 0.0 ? 1.0 : init->value;
    const double fans = shape->fan_in + shape->fan_out;

    switch (init->kind) {
    case NN_INIT_DEFAULT:
        assert(false);
        break;
    case NN_INIT_KAIMING:
        init_normal(stream, factor * __builtin_sqrt(2.0 / shape->fan_in), out, count);
        break;
    case NN_INIT_KAIMING_UNIFORM:
        init_uniform(stream, factor * __builtin_sqrt(6.0 / shape->fan_in), out, count);
        break;
    case NN_INIT_XAVIER_NORMAL:
        init_normal(stream, factor * __builtin_sqrt(2.0 / fans), out, count);
        break;
    case NN_INIT_XAVIER:
        init_uniform(stream, factor * __builtin_sqrt(6.0 / fans), out, count);
        break;
    case NN_INIT_LECUN:
        init_normal(stream, factor * __builtin_sqrt(1.0 / shape->fan_in), out, count);
        break;
    case NN_INIT_LECUN_UNIFORM:
        init_uniform(stream, factor * __builtin_sqrt(3.0 / shape->fan_in), out, count);
        break;
    case NN_INIT_ORTHOGONAL:
        orthogonal(stream, shape, factor, out);
        break;
    case NN_INIT_NORMAL:
        init_normal(stream, init->value, out, count);
        break;
    case NN_INIT_UNIFORM:
        init_uniform(stream, init->value, out, count);
        break;
    case NN_INIT_CONSTANT:
        constant(init->value, out, count);
        break;
    }
}

/* What the layer asks for, or what the activation that reads it wants. */
static struct nn_init init_of(const struct nn_model *model, uint32_t idx)
{
    const struct nn_init *init = &model->graph.nodes[idx].layer.init;
    const bool before_relu =
        idx + 1 < model->graph.count && model->graph.nodes[idx + 1].layer.kind == NN_RELU;

    if (init->kind != NN_INIT_DEFAULT)
        return *init;
    return (struct nn_init){before_relu ? NN_INIT_KAIMING : NN_INIT_XAVIER, init->value};
}

static void init_product(const struct nn_model *model, uint32_t idx,
                         const struct init_stream *stream, float *weights)
{
    const struct node *node = &model->graph.nodes[idx];
    const struct nn_layer *layer = &node->layer;
    const struct nn_init init = init_of(model, idx);
    const size_t window = layer->kind == NN_CONV ? (size_t)layer->kernel[0] * layer->kernel[1] : 1;
    const struct init_shape shape = {.rows = layer->units,
                                     .cols = node_fan_in(node),
                                     .fan_in = (double)node_fan_in(node),
                                     .fan_out = (double)(layer->units * window)};

    init_fill(&init, stream, &shape, weights + node->at.weight);
    if (!layer->no_bias)
        constant(0.0, weights + node->at.bias, layer->units);
}

/* Norms begin as the normal distribution: scale and variance 1, shift and mean 0. */
static void init_norm(const struct node *node, float *weights)
{
    const size_t count =
        node->layer.kind == NN_BATCH_NORM ? node->in.channels : shape_size(node->in);

    constant(1.0, weights + node->at.weight, count);
    if (!node->layer.no_bias)
        constant(0.0, weights + node->at.bias, count);
    if (node->layer.kind == NN_BATCH_NORM) {
        constant(0.0, weights + node->at.mean, count);
        constant(1.0, weights + node->at.variance, count);
    }
}

void nn_model_init(const struct nn_model *model, uint64_t seed, float *weights)
{
    struct init_stream stream = {.seed = seed};

    for (uint32_t i = 0; i < model->graph.count; i++) {
        const struct node *node = &model->graph.nodes[i];

        if (node->layer.kind == NN_DENSE || node->layer.kind == NN_CONV) {
            if (!node->frozen)
                init_product(model, i, &stream, weights);
            stream.tensor++;
        } else if (node_is_trained(node)) {
            init_norm(node, weights);
        }
    }
}
