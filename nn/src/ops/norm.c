/* SPDX-License-Identifier: MIT */
/*
 * Values brought to mean 0 and variance 1, then scaled and shifted by what is learned: over the
 * leaf for each channel (Ioffe and Szegedy 2015), or over each sample (Ba, Kiros, Hinton 2016).
 */
#include "../kernels/kernels.h"
#include "../kernels/tiles.h"
#include "op.h"

#include <math.h>
#include <string.h>

static float inverse_deviation(double variance)
{
    return (float)(1.0 / sqrt(variance + 1e-5)); /* as PyTorch has it, in both */
}

static float shift_at(const struct op_pass *pass, size_t idx)
{
    const struct node *node = pass->node;

    return node->layer.no_bias ? 0.0f : pass->weights[node->at.bias + idx];
}

static float dot(const float *a, const float *b, size_t len)
{
    const size_t at = 0;
    float sum;

    tiles_best()->dots(&(struct dots){
        .rows = 1, .cols = 1, .runs = 1, .len = len, .a = a, .x = b, .at = &at, .y = &sum});
    return sum;
}

/* ---------- over the leaf ---------- */

/* x - mean, then mean and variance of each channel. */
static size_t batch_keep(const struct node *node, const struct tail *tail, size_t count)
{
    (void)tail;
    return shape_size(node->in) * count + 2 * (size_t)node->in.channels;
}

/* The sum of dy of each channel. */
static size_t batch_scratch(const struct node *node, const struct tail *tail, size_t count)
{
    (void)tail;
    (void)count;
    return node->in.channels;
}

static void batch_forward(const struct op_pass *pass)
{
    const struct places *at = &pass->node->at;
    const size_t channels = pass->node->in.channels;
    const size_t n = shape_size(pass->node->in) / channels * pass->count; /* they lie together */
    float *means = pass->keep + channels * n, *variances = means + channels;

    memcpy(means, pass->weights + at->mean, channels * sizeof *means);
    memcpy(variances, pass->weights + at->variance, channels * sizeof *variances);
    if (pass->training)
        sum_rows(means, pass->x[0], channels, n);
    for (size_t c = 0; c < channels; c++) {
        const float *x = pass->x[0] + c * n, shift = shift_at(pass, c);
        float *distance = pass->keep + c * n, *y = pass->y + c * n;

        means[c] /= pass->training ? (float)n : 1.0f;
        for (size_t i = 0; i < n; i++)
            distance[i] = x[i] - means[c];
        if (pass->training)
            variances[c] = dot(distance, distance, n) / (float)n;
        const float scale = inverse_deviation((double)variances[c]) * pass->weights[at->weight + c];
        for (size_t i = 0; i < n; i++)
            y[i] = distance[i] * scale + shift;
    }
    tail_forward(&pass->tail, pass->y, channels * n);
}

static bool batch_backward(const struct op_pass *pass)
{
    const struct places *at = &pass->node->at;
    const size_t channels = pass->node->in.channels;
    const size_t n = shape_size(pass->node->in) / channels * pass->count;
    const float *means = pass->keep + channels * n, *variances = means + channels;
    const float count = (float)pass->count, *sums = pass->scratch;

    tail_backward(&pass->tail, pass->y, pass->dy, channels * n);
    sum_rows(pass->scratch, pass->dy, channels, n);
    if (!pass->node->layer.no_bias)
        memcpy(pass->grad + at->bias, sums, channels * sizeof *sums);
    for (size_t c = 0; c < channels; c++) {
        const float *distance = pass->keep + c * n, *dy = pass->dy + c * n;
        const float inverse = inverse_deviation((double)variances[c]);
        const float moment = dot(dy, distance, n) * inverse;
        const float scale = inverse * pass->weights[at->weight + c];
        const float by_distance = scale * inverse * moment / (float)n;
        const float by_all = scale * sums[c] / (float)n;

        pass->grad[at->weight + c] = moment;
        /* The variance of what the leaf was drawn from; a single value tells nothing of it. */
        const float seen =
            n == 1 ? pass->weights[at->variance + c] : variances[c] * ((float)n / (float)(n - 1));
        pass->grad[at->mean + c] = count * (pass->weights[at->mean + c] - means[c]);
        pass->grad[at->variance + c] = count * (pass->weights[at->variance + c] - seen);
        for (size_t i = 0; pass->dx[0] != NULL && i < n; i++)
            pass->dx[0][c * n + i] = dy[i] * scale - (distance[i] * by_distance + by_all);
    }
    return kernels_best()->magnitude(pass->grad + at->weight,
                                     at->variance + channels - at->weight) < INFINITY_BITS;
}

const struct op op_batch_norm = {.keep = batch_keep,
                                 .scratch = batch_scratch,
                                 .forward = batch_forward,
                                 .backward = batch_backward};

/* ---------- over a sample ---------- */

/* The normalised values, and the inverse deviation of each sample. */
static size_t layer_keep(const struct node *node, const struct tail *tail, size_t count)
{
    (void)tail;
    return (shape_size(node->in) + 1) * count;
}

/* Two sums for each sample. */
static size_t layer_scratch(const struct node *node, const struct tail *tail, size_t count)
{
    (void)node;
    (void)tail;
    return 2 * count;
}

static void layer_forward(const struct op_pass *pass)
{
    const size_t values = shape_size(pass->node->in), count = pass->count;
    const float *x = pass->x[0], *weight = pass->weights + pass->node->at.weight;
    float *normal = pass->keep, *inverse = pass->keep + values * count;
    float *mean = pass->scratch, *variance = pass->scratch + count;

    memset(mean, 0, 2 * count * sizeof *mean);
    for (size_t j = 0; j < values; j++) {
        for (size_t i = 0; i < count; i++)
            mean[i] += x[j * count + i] / (float)values;
    }
    for (size_t j = 0; j < values; j++) {
        for (size_t i = 0; i < count; i++) {
            const float distance = x[j * count + i] - mean[i];

            normal[j * count + i] = distance;
            variance[i] += distance * distance;
        }
    }
    for (size_t i = 0; i < count; i++)
        inverse[i] = inverse_deviation((double)variance[i] / (double)values);
    for (size_t j = 0; j < values; j++) {
        const float shift = shift_at(pass, j);

        for (size_t i = 0; i < count; i++) {
            normal[j * count + i] *= inverse[i];
            pass->y[j * count + i] = normal[j * count + i] * weight[j] + shift;
        }
    }
    tail_forward(&pass->tail, pass->y, values * count);
}

/* dx = (g - mean g - normal mean (g normal)) / deviation, with g = dy weight. */
static void layer_dx(const struct op_pass *pass)
{
    const size_t values = shape_size(pass->node->in), count = pass->count;
    const float *normal = pass->keep, *inverse = pass->keep + values * count;
    const float *weight = pass->weights + pass->node->at.weight;
    float *mean = pass->scratch, *moment = pass->scratch + count;

    memset(mean, 0, 2 * count * sizeof *mean);
    for (size_t j = 0; j < values; j++) {
        for (size_t i = 0; i < count; i++) {
            const float g = pass->dy[j * count + i] * weight[j] / (float)values;

            mean[i] += g;
            moment[i] += g * normal[j * count + i];
        }
    }
    for (size_t j = 0; j < values; j++) {
        for (size_t i = 0; i < count; i++)
            pass->dx[0][j * count + i] = inverse[i] * (pass->dy[j * count + i] * weight[j] -
                                                       mean[i] - normal[j * count + i] * moment[i]);
    }
}

static bool layer_backward(const struct op_pass *pass)
{
    const struct places *at = &pass->node->at;
    const size_t values = shape_size(pass->node->in), count = pass->count;
    const size_t trained = pass->node->layer.no_bias ? values : 2 * values;

    tail_backward(&pass->tail, pass->y, pass->dy, values * count);
    for (size_t j = 0; j < values; j++)
        pass->grad[at->weight + j] = dot(pass->dy + j * count, pass->keep + j * count, count);
    if (trained > values)
        sum_rows(pass->grad + at->bias, pass->dy, values, count);
    if (pass->dx[0] != NULL)
        layer_dx(pass);
    return kernels_best()->magnitude(pass->grad + at->weight, trained) < INFINITY_BITS;
}

const struct op op_layer_norm = {.keep = layer_keep,
                                 .scratch = layer_scratch,
                                 .forward = layer_forward,
                                 .backward = layer_backward};
