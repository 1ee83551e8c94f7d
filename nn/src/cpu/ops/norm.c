/* SPDX-License-Identifier: MIT */
/*
 * Values brought to mean 0 and variance 1, then scaled and shifted by what is learned: over the
 * leaf for each channel (Ioffe and Szegedy 2015), or over each sample (Ba, Kiros, Hinton 2016).
 * `normalize` learns nothing: its means and deviations are given.
 */
#include "norm.h"

#include "../kernels/kernels.h"
#include "../kernels/norms.h"
#include "../kernels/tiles.h"
#include "pool.h"
#include "signs.h"
#include "split.h"

#include <string.h>

static const float zeros[CHANNELS_MAX];

/* ---------- over the leaf ---------- */

/*
 * A *block* is one channel, or several short ones.  It goes through all its passes while it is in
 * the cache, and through the tail in chunks that fit in the first level.  The backward pass
 * recomputes the normalized values.  What a pool reads, and its gradient, exist only for one block
 * at a time, in the workspace.
 */
enum { CHUNK_FLOATS = 512, BLOCK_FLOATS = 4096 };

static_assert((int)POOL_CHANNELS <= (int)CHANNELS_MAX, "a block can be what a pool takes at once");

struct block {
    size_t first;             /* channel */
    struct channels channels; /* of x */
    float *mean, *variance;   /* in keep */
    const float *shift;
    float inverse[CHANNELS_MAX], scale[CHANNELS_MAX];
};

/* Adjacent floats of a block: whole channels, or a part of one. */
struct chunk {
    size_t channel, channels; /* counted within the block; no channels: the block has ended */
    size_t col, len;          /* in each channel */
    size_t at, floats;        /* in the block */
};

/* The means and the variances of the channels, then the choices of the pool. */
static size_t batch_keep(const struct node *node, const struct tail *tail, size_t count)
{
    const size_t statistics = 2 * (size_t)node->in.channels;

    if (tail->last_pool == NULL)
        return statistics;
    return whole_lines(statistics) + op_max_pool.keep(tail->last_pool, tail, count);
}

/* Holds a block of any number of samples up to `count`. */
static size_t block_capacity(const struct node *node, size_t count)
{
    const size_t lanes = size_max(count, size_min(count, POOL_FEW_SAMPLES) * POOL_CHANNELS);

    return whole_lines(size_max((size_t)node->in.height * node->in.width * lanes, BLOCK_FLOATS));
}

static size_t batch_workspace(const struct node *node, const struct tail *tail, size_t count)
{
    if (tail->last_pool == NULL)
        return 0;
    return block_capacity(node, count) + op_max_pool.workspace(tail->last_pool, tail, count);
}

static size_t channel_floats(const struct op_pass *pass)
{
    return (size_t)pass->node->in.height * pass->node->in.width * pass->count;
}

static size_t block_channels(const struct op_pass *pass)
{
    if (pass->tail.last_pool != NULL && pass->count <= POOL_FEW_SAMPLES)
        return POOL_CHANNELS;
    return size_min(size_max(BLOCK_FLOATS / channel_floats(pass), 1), CHANNELS_MAX);
}

/* Leaves the factors to find_scales. */
static void block_init(struct block *block, const struct op_pass *pass, size_t idx)
{
    const struct node *node = pass->node;
    const size_t n = channel_floats(pass), most = block_channels(pass), first = idx * most;

    block->first = first;
    block->channels =
        (struct channels){pass->x[0] + first * n, size_min(node->in.channels - first, most), n};
    block->mean = pass->keep + first;
    block->variance = pass->keep + node->in.channels + first;
    block->shift = node->layer.no_bias ? zeros : pass->weights + node->at.bias + first;
}

static void find_scales(const struct op_pass *pass, struct block *block)
{
    norms_best()->inverse_deviations(block->inverse, block->variance, block->channels.count);
    kernels_best()->multiply(block->scale, block->inverse,
                             pass->weights + pass->node->at.weight + block->first,
                             block->channels.count);
}

/* A chunk of zeros is followed by the first. */
static bool next_chunk(const struct block *block, struct chunk *chunk)
{
    const size_t n = block->channels.len;

    assert(n > 0);
    chunk->at += chunk->floats;
    chunk->col += chunk->len;
    if (chunk->col == n) {
        chunk->channel += chunk->channels;
        chunk->col = 0;
    }
    chunk->len = size_min(n - chunk->col, CHUNK_FLOATS);
    chunk->channels =
        size_min(n < CHUNK_FLOATS ? CHUNK_FLOATS / n : 1, block->channels.count - chunk->channel);
    chunk->floats = chunk->channels * chunk->len;
    return chunk->channels > 0;
}

/* Writes a chunk to y, as far as the activation that follows the norm. */
static void normalize_chunk(const struct op_pass *pass, const struct block *block,
                            const struct chunk *chunk, float *y)
{
    const size_t c = chunk->channel;

    norms_best()->normalize(
        y, (struct channels){block->channels.x + chunk->at, chunk->channels, chunk->len},
        (struct maps){block->mean + c, block->scale + c, block->shift + c});
    tail_forward(&pass->tail, y, chunk->floats);
}

/* Runs the pool on a block, between the workspace and the pass's y or dy. */
static void pool_block(const struct op_pass *pass, const struct block *block, float *workspace,
                       bool is_backward)
{
    struct node node = *pass->tail.last_pool;
    const size_t at = block->first * node.out.height * node.out.width * pass->count;
    struct op_pass pool = {.node = &node, .count = pass->count, .training = pass->training};

    pool.keep = pass->keep + whole_lines(2 * (size_t)node.in.channels) + at;
    pool.workspace = workspace + block_capacity(pass->node, pass->count);
    node.in.channels = node.out.channels = (uint32_t)block->channels.count;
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

/* Writes a block to y, through the tail up to the pool. */
static void normalize_block(const struct op_pass *pass, const struct block *block, float *y)
{
    const struct tail after_add = {.activation = pass->tail.add_activation};
    const size_t top = block->first * block->channels.len;
    const bool keeps_signs = pass->training && pass->signs != NULL;

    for (struct chunk chunk = {0}; next_chunk(block, &chunk);) {
        float *to = y + chunk.at;

        normalize_chunk(pass, block, &chunk, to);
        if (pass->tail.add != NULL)
            nn_add(to, pass->x[1] + top + chunk.at, chunk.floats);
        tail_forward(&after_add, to, chunk.floats);
        for (size_t i = 0; keeps_signs && i < chunk.channels; i++) {
            tiles_best()->signs(signs_of(pass, block->first + chunk.channel + i) + chunk.col / 8,
                                to + i * chunk.len, chunk.len);
        }
    }
}

static void forward_blocks(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const bool pools = pass->tail.last_pool != NULL;
    struct block block;

    for (size_t i = part.first; i < part.end; i++) {
        block_init(&block, pass, i);
        if (pass->training && !pass->node->frozen) {
            norms_best()->statistics(block.channels, block.mean, block.variance);
        } else {
            const float *weights = pass->weights + block.first;
            const size_t len = block.channels.count * sizeof *weights;

            memcpy(block.mean, weights + pass->node->at.mean, len);
            memcpy(block.variance, weights + pass->node->at.variance, len);
        }
        find_scales(pass, &block);
        normalize_block(pass, &block,
                        pools ? part.workspace : pass->y + block.first * block.channels.len);
        if (pools)
            pool_block(pass, &block, part.workspace, false);
    }
}

static void split_blocks(const struct op_pass *pass, split_fn *fn)
{
    const size_t channels = pass->node->in.channels;

    split(pass, div_ceil(channels, block_channels(pass)),
          channels * channel_floats(pass) * COST_OF_VALUE, fn, pass);
}

static void batch_forward(const struct op_pass *pass)
{
    split_blocks(pass, forward_blocks);
}

/* Takes a chunk of dy back through the add and the activation after it. */
static void undo_add(const struct op_pass *pass, const struct block *block,
                     const struct chunk *chunk)
{
    const struct tail after_add = {.activation = pass->tail.add_activation};
    const size_t n = block->channels.len, at = block->first * n + chunk->at;
    const size_t first = block->first + chunk->channel;
    const bool gates = pass->signs != NULL && !pass->dy_is_gated;

    if (pass->signs == NULL)
        tail_backward(&after_add, pass->y + at, pass->dy + at, chunk->floats);
    for (size_t c = first; gates && c < first + chunk->channels; c++) {
        tiles_best()->gate(pass->dy + c * n, signs_of(pass, c),
                           (struct range){chunk->col, chunk->col + chunk->len});
    }
    if (pass->dx[1] != NULL && pass->dx[1] != pass->dy)
        tiles_best()->copy(&(struct copy){pass->dx[1] + at, 0, pass->dy + at, 0, 1, chunk->floats});
}

/* Takes a block of dy back through the tail, and returns where it is then. */
static const float *undo_tail(const struct op_pass *pass, const struct block *block,
                              float *workspace)
{
    const bool pools = pass->tail.last_pool != NULL;
    float *dy = pools ? workspace : pass->dy + block->first * block->channels.len;
    _Alignas(64) float y[CHUNK_FLOATS];

    if (pools)
        pool_block(pass, block, workspace, true);
    for (struct chunk chunk = {0}; next_chunk(block, &chunk);) {
        if (pass->tail.add != NULL)
            undo_add(pass, block, &chunk);
        if (pass->tail.activation == NULL)
            continue;
        normalize_chunk(pass, block, &chunk, y);
        tail_backward(&pass->tail, y, dy + chunk.at, chunk.floats);
    }
    return dy;
}

/* The running statistics move by their distance from the leaf's, for each sample. */
static void write_running_gradients(const struct op_pass *pass, const struct block *block)
{
    const struct places *at = &pass->node->at;
    const size_t n = block->channels.len;
    const float count = (float)pass->count, *weights = pass->weights + block->first;
    float *grad = pass->grad + block->first;

    for (size_t c = 0; c < block->channels.count; c++)
        grad[at->mean + c] = count * (weights[at->mean + c] - block->mean[c]);
    for (size_t c = 0; c < block->channels.count; c++) {
        const float variance = block->variance[c], running = weights[at->variance + c];
        /* The variance of what the leaf was drawn from; a single value tells nothing of it. */
        const float seen = n == 1 ? running : variance * ((float)n / (float)(n - 1));

        grad[at->variance + c] = count * (running - seen);
    }
}

static void backward_block(const struct op_pass *pass, const struct block *block, const float *dy)
{
    const size_t n = block->channels.len, channels = block->channels.count;
    float *grad = pass->grad + block->first;
    float sum[CHANNELS_MAX], moment[CHANNELS_MAX], scale[CHANNELS_MAX], shift[CHANNELS_MAX];

    norms_best()->gradient_sums(block->channels, block->mean, dy, sum, moment);
    for (size_t c = 0; c < channels; c++) {
        moment[c] *= block->inverse[c];
        scale[c] = block->scale[c] * block->inverse[c] * moment[c] / (float)n;
        shift[c] = block->scale[c] * sum[c] / (float)n;
    }
    memcpy(grad + pass->node->at.weight, moment, channels * sizeof *grad);
    if (!pass->node->layer.no_bias)
        memcpy(grad + pass->node->at.bias, sum, channels * sizeof *grad);
    write_running_gradients(pass, block);
    if (pass->dx[0] != NULL) {
        norms_best()->normalize_backward(pass->dx[0] + block->first * n, dy, block->scale,
                                         block->channels, (struct maps){block->mean, scale, shift});
    }
}

static void backward_blocks(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    struct block block;

    for (size_t i = part.first; i < part.end; i++) {
        block_init(&block, pass, i);
        find_scales(pass, &block);
        const size_t n = block.channels.len;
        const float *dy = undo_tail(pass, &block, part.workspace);

        if (!pass->node->frozen) {
            backward_block(pass, &block, dy);
        } else if (pass->dx[0] != NULL) {
            /* The running statistics do not depend on the leaf, so the norm only scales dy. */
            norms_best()->normalize(pass->dx[0] + block.first * n,
                                    (struct channels){dy, block.channels.count, n},
                                    (struct maps){zeros, block.scale, zeros});
        }
    }
}

static bool batch_backward(const struct op_pass *pass)
{
    const struct places *at = &pass->node->at;

    split_blocks(pass, backward_blocks);
    if (pass->node->frozen)
        return true;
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

    for (size_t first = 0; first < layer->units; first += CHANNELS_MAX) {
        const size_t count = size_min(layer->units - first, CHANNELS_MAX);
        float scale[CHANNELS_MAX];

        for (size_t c = 0; c < count; c++)
            scale[c] = 1.0f / layer->deviation[first + c];
        norms_best()->normalize(to + first * n, (struct channels){from + first * n, count, n},
                                (struct maps){centers ? layer->mean + first : zeros, scale, zeros});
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

/* Two numbers for each sample: in keep its mean and inverse deviation, in the scratch two sums. */
static size_t two_a_sample(const struct node *node, const struct tail *tail, size_t count)
{
    (void)node;
    (void)tail;
    return 2 * count;
}

static struct layer_norm layer_norm_of(const struct op_pass *pass)
{
    const struct node *node = pass->node;

    return (struct layer_norm){.values = shape_size(node->in),
                               .count = pass->count,
                               .x = pass->x[0],
                               .weight = pass->weights + node->at.weight,
                               .bias = node->layer.no_bias ? NULL : pass->weights + node->at.bias,
                               .mean = pass->keep,
                               .inverse = pass->keep + pass->count,
                               .y = pass->y,
                               .dy = pass->dy,
                               .dx = pass->dx[0],
                               .has_partial_sums = has_partial_sums(node),
                               .sums = pass->scratch};
}

static void layer_forward(const struct op_pass *pass)
{
    const struct layer_norm job = layer_norm_of(pass);

    norms_best()->layer_forward(&job);
    tail_forward(&pass->tail, pass->y, job.values * job.count);
}

static bool layer_backward(const struct op_pass *pass)
{
    const struct node *node = pass->node;
    struct layer_norm job = layer_norm_of(pass);

    if (!node->frozen) {
        job.weight_gradient = pass->grad + node->at.weight;
        job.bias_gradient = node->layer.no_bias ? NULL : pass->grad + node->at.bias;
    }
    tail_backward(&pass->tail, pass->y, pass->dy, job.values * job.count);
    norms_best()->layer_backward(&job);
    return node->frozen ||
           nn_all_finite(job.weight_gradient, node->layer.no_bias ? job.values : 2 * job.values);
}

const struct op op_layer_norm = {.reads = OP_READS_X,
                                 .keep = two_a_sample,
                                 .scratch = op_sums_scratch,
                                 .forward = layer_forward,
                                 .backward = layer_backward};
