/* SPDX-License-Identifier: MIT */
/*
 * Values brought to mean 0 and variance 1, then scaled and shifted by what is learned: over the
 * leaf for each channel (Ioffe and Szegedy 2015), or over each sample (Ba, Kiros, Hinton 2016).
 * `normalize` learns nothing: its means and deviations are given.
 */
#include "norm.h"

#include "../kernels/tiles.h"
#include "signs.h"
#include "split.h"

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

/*
 * A channel goes through all its passes while it is in the cache, and through the tail in chunks
 * that fit in the first level.  The backward pass recomputes the normalized values.  What a pool
 * reads, and its gradient, exist only for one channel at a time, in the workspace.
 */
enum { CHUNK_FLOATS = 512 };

/* Mean and variance of each channel, then the choices of the pool. */
static size_t batch_keep(const struct node *node, const struct tail *tail, size_t count)
{
    const size_t statistics = 2 * (size_t)node->in.channels;

    if (tail->last_pool == NULL)
        return statistics;
    return whole_lines(statistics) + op_max_pool.keep(tail->last_pool, tail, count);
}

static size_t batch_workspace(const struct node *node, const struct tail *tail, size_t count)
{
    return tail->last_pool == NULL ? 0 : (size_t)node->in.height * node->in.width * count;
}

static size_t channel_floats(const struct op_pass *pass)
{
    return (size_t)pass->node->in.height * pass->node->in.width * pass->count;
}

static struct affine map_of(const struct op_pass *pass, size_t c)
{
    const float inverse = inverse_deviation((double)pass->keep[2 * c + 1]);

    return (struct affine){pass->keep[2 * c], inverse * pass->weights[pass->node->at.weight + c],
                           shift_at(pass, c)};
}

/* Runs the pool on channel c, between the workspace and the pass's y or dy. */
static void pool_channel(const struct op_pass *pass, size_t c, float *workspace, bool is_backward)
{
    struct node node = *pass->tail.last_pool;
    const size_t at = c * node.out.height * node.out.width * pass->count;
    struct op_pass pool = {.node = &node, .count = pass->count};

    pool.keep = pass->keep + whole_lines(2 * (size_t)node.in.channels) + at;
    node.in.channels = node.out.channels = 1;
    if (is_backward) {
        pool.dy = pass->dy + at;
        pool.dx[0] = workspace;
        op_max_pool.backward(&pool);
    } else {
        pool.x[0] = workspace;
        pool.y = pass->y + at;
        op_max_pool.forward(&pool);
    }
}

static uint8_t *signs_of(const struct op_pass *pass, size_t c)
{
    return pass->signs + c * signs_channel_len(pass->node->in, pass->count);
}

/* Writes channel c to y, through the tail up to the pool. */
static void normalize_channel(const struct op_pass *pass, size_t c, float *y)
{
    const struct tail after_add = {.activation = pass->tail.add_activation};
    const struct affine map = map_of(pass, c);
    const size_t n = channel_floats(pass);

    for (size_t at = 0; at < n; at += CHUNK_FLOATS) {
        const size_t len = size_min(n - at, CHUNK_FLOATS);

        kernels_best()->normalize(y + at, pass->x[0] + c * n + at, map, len);
        tail_forward(&pass->tail, y + at, len);
        if (pass->tail.add != NULL)
            nn_add(y + at, pass->x[1] + c * n + at, len);
        tail_forward(&after_add, y + at, len);
        if (pass->training && pass->signs != NULL)
            tiles_best()->signs(signs_of(pass, c) + at / 8, y + at, len);
    }
}

static void forward_channels(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const bool pools = pass->tail.last_pool != NULL;
    const size_t n = channel_floats(pass);

    for (size_t c = part.first; c < part.end; c++) {
        float *mean = pass->keep + 2 * c, *variance = mean + 1;

        *mean = pass->weights[pass->node->at.mean + c];
        *variance = pass->weights[pass->node->at.variance + c];
        if (pass->training && !pass->node->frozen) {
            sum_rows(mean, pass->x[0] + c * n, 1, n);
            *mean /= (float)n;
            *variance = tiles_best()->centered_dot(pass->x[0] + c * n, *mean, NULL, n) / (float)n;
        }
        normalize_channel(pass, c, pools ? part.workspace : pass->y + c * n);
        if (pools)
            pool_channel(pass, c, part.workspace, false);
    }
}

static void split_channels(const struct op_pass *pass, split_fn *fn)
{
    const size_t channels = pass->node->in.channels;

    split(pass, channels, channels * channel_floats(pass) * COST_OF_VALUE, fn, pass);
}

static void batch_forward(const struct op_pass *pass)
{
    split_channels(pass, forward_channels);
}

/* Takes a chunk of a channel of dy back through the add and the activation after it. */
static void undo_add(const struct op_pass *pass, size_t c, struct range chunk)
{
    const struct tail after_add = {.activation = pass->tail.add_activation};
    const size_t top = c * channel_floats(pass), at = top + chunk.first;
    const size_t len = chunk.end - chunk.first;

    if (pass->signs == NULL)
        tail_backward(&after_add, pass->y + at, pass->dy + at, len);
    else if (!pass->dy_is_gated)
        tiles_best()->gate(pass->dy + top, signs_of(pass, c), chunk);
    if (pass->dx[1] != NULL && pass->dx[1] != pass->dy)
        tiles_best()->copy(&(struct copy){pass->dx[1] + at, 0, pass->dy + at, 0, 1, len});
}

/* Takes a channel of dy back through the tail, and returns where it is then. */
static const float *undo_tail(const struct op_pass *pass, size_t c, struct affine map,
                              float *workspace)
{
    const size_t n = channel_floats(pass);
    float *dy = pass->tail.last_pool != NULL ? workspace : pass->dy + c * n;
    _Alignas(64) float y[CHUNK_FLOATS];

    if (pass->tail.last_pool != NULL)
        pool_channel(pass, c, workspace, true);
    for (size_t at = 0; at < n; at += CHUNK_FLOATS) {
        const size_t len = size_min(n - at, CHUNK_FLOATS);

        if (pass->tail.add != NULL)
            undo_add(pass, c, (struct range){at, at + len});
        if (pass->tail.activation == NULL)
            continue;
        kernels_best()->normalize(y, pass->x[0] + c * n + at, map, len);
        tail_forward(&pass->tail, y, len);
        tail_backward(&pass->tail, y, dy + at, len);
    }
    return dy;
}

static void backward_channels(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const struct places *at = &pass->node->at;
    const size_t n = channel_floats(pass);
    const float count = (float)pass->count;

    for (size_t c = part.first; c < part.end; c++) {
        const float *x = pass->x[0] + c * n;
        const float variance = pass->keep[2 * c + 1], inverse = inverse_deviation((double)variance);
        const struct affine map = map_of(pass, c);
        const float *dy = undo_tail(pass, c, map, part.workspace);
        float sum;

        sum_rows(&sum, dy, 1, n);
        const float moment = tiles_best()->centered_dot(x, map.mean, dy, n) * inverse;
        const struct affine by_statistics = {map.mean, map.scale * inverse * moment / (float)n,
                                             map.scale * sum / (float)n};

        pass->grad[at->weight + c] = moment;
        if (!pass->node->layer.no_bias)
            pass->grad[at->bias + c] = sum;
        /* The variance of what the leaf was drawn from; a single value tells nothing of it. */
        const float seen =
            n == 1 ? pass->weights[at->variance + c] : variance * ((float)n / (float)(n - 1));
        pass->grad[at->mean + c] = count * (pass->weights[at->mean + c] - map.mean);
        pass->grad[at->variance + c] = count * (pass->weights[at->variance + c] - seen);
        if (pass->dx[0] != NULL)
            kernels_best()->normalize_backward(pass->dx[0] + c * n, dy, map.scale, x, by_statistics,
                                               n);
    }
}

/* The running statistics do not depend on the leaf, so the norm only scales dy. */
static void backward_frozen_channels(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t n = channel_floats(pass);

    for (size_t c = part.first; c < part.end; c++) {
        const struct affine map = map_of(pass, c);
        const float *dy = undo_tail(pass, c, map, part.workspace);

        if (pass->dx[0] != NULL) {
            kernels_best()->normalize(pass->dx[0] + c * n, dy, (struct affine){.scale = map.scale},
                                      n);
        }
    }
}

static bool batch_backward(const struct op_pass *pass)
{
    const struct places *at = &pass->node->at;

    if (pass->node->frozen) {
        split_channels(pass, backward_frozen_channels);
        return true;
    }
    split_channels(pass, backward_channels);
    return nn_all_finite(pass->grad + at->weight,
                         at->variance + pass->node->in.channels - at->weight);
}

const struct op op_batch_norm = {.reads = OP_READS_X,
                                 .keep = batch_keep,
                                 .workspace = batch_workspace,
                                 .forward = batch_forward,
                                 .backward = batch_backward};

struct affine batch_norm_running_map(const struct node *node, const float *weights, size_t channel)
{
    const float inverse = inverse_deviation((double)weights[node->at.variance + channel]);

    return (struct affine){weights[node->at.mean + channel],
                           inverse * weights[node->at.weight + channel],
                           node->layer.no_bias ? 0.0f : weights[node->at.bias + channel]};
}

/* ---------- by constants ---------- */

static void scale_channels(const struct op_pass *pass, float *to, const float *from, bool centers)
{
    const struct nn_layer *layer = &pass->node->layer;
    const size_t n = channel_floats(pass);

    for (size_t c = 0; c < layer->units; c++) {
        const struct affine map = {centers ? layer->mean[c] : 0.0f, 1.0f / layer->deviation[c],
                                   0.0f};

        kernels_best()->normalize(to + c * n, from + c * n, map, n);
    }
}

static void constant_forward(const struct op_pass *pass)
{
    scale_channels(pass, pass->y, pass->x[0], true);
}

static bool constant_backward(const struct op_pass *pass)
{
    if (pass->dx[0] != NULL)
        scale_channels(pass, pass->dx[0], pass->dy, false);
    return true;
}

const struct op op_normalize = {.forward = constant_forward, .backward = constant_backward};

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
    if (pass->dx[0] != NULL)
        layer_dx(pass);
    if (pass->node->frozen)
        return true;
    for (size_t j = 0; j < values; j++)
        pass->grad[at->weight + j] = dot(pass->dy + j * count, pass->keep + j * count, count);
    if (trained > values)
        sum_rows(pass->grad + at->bias, pass->dy, values, count);
    return kernels_best()->magnitude(pass->grad + at->weight, trained) < INFINITY_BITS;
}

const struct op op_layer_norm = {.keep = layer_keep,
                                 .scratch = layer_scratch,
                                 .forward = layer_forward,
                                 .backward = layer_backward};
