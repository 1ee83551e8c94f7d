/* SPDX-License-Identifier: MIT */
/*
 * Pools on their own; a plain max pool behind a convolution is done there.
 *
 * With few samples, some channels are transposed in the workspace to (y, x, samples, channels).
 * The loops take that for one channel of many samples.  The choices of a max pool stay in that
 * form.
 */
#include "pool.h"

#include "../kernels/pools.h"
#include "../kernels/tiles.h"
#include "split.h"

enum { LONE_CHANNELS = 2 * POOL_CHANNELS }; /* fill the widest vector with one sample */

struct job {
    const struct op_pass *pass;
    bool is_backward;
    size_t unit; /* channels of an item */
};

static size_t pixels_of(struct nn_shape shape)
{
    return (size_t)shape.height * shape.width;
}

/* Which value of its window each output is. */
static size_t max_keep(const struct node *node, const struct tail *tail, size_t count)
{
    (void)tail;
    return shape_size(node->out) * count;
}

/* A last leaf may have few samples, however many the others have. */
static size_t workspace(const struct node *node, const struct tail *tail, size_t count)
{
    const size_t lanes = size_max(size_min(count, POOL_FEW_SAMPLES) * POOL_CHANNELS, LONE_CHANNELS);

    (void)tail;
    return whole_lines(pixels_of(node->in) * lanes) + whole_lines(pixels_of(node->out) * lanes);
}

/* The job's operands are `from_len` and `to_len` floats a channel. */
static void pool_transposed(const struct job *job, struct pooling pooling, size_t from_len,
                            size_t to_len, float *from)
{
    const size_t channels = pooling.in.channels;
    float *to = from + whole_lines(from_len * channels);
    float *result = pooling.to;

    tiles_best()->transpose(
        &(struct copy){from, channels, pooling.from, from_len, channels, from_len});
    pooling.in.channels = pooling.out.channels = 1;
    pooling.count *= channels;
    pooling.from = from;
    pooling.to = to;
    (job->is_backward ? pools_best()->backward : pools_best()->forward)(&pooling);
    tiles_best()->transpose(&(struct copy){result, to_len, to, channels, to_len, channels});
}

static void pool_channels(const struct job *job, size_t first, size_t channels, float *workspace)
{
    const struct op_pass *pass = job->pass;
    const struct node *node = pass->node;
    const size_t in = pixels_of(node->in) * pass->count, out = pixels_of(node->out) * pass->count;
    const bool chooses = node->layer.kind == NN_MAX_POOL && (pass->training || job->is_backward);
    struct pooling pooling = {
        .layer = &node->layer,
        .in = node->in,
        .out = node->out,
        .count = pass->count,
        .from = job->is_backward ? pass->dy + first * out : pass->x[0] + first * in,
        .to = job->is_backward ? pass->dx[0] + first * in : pass->y + first * out,
        .chosen = chooses ? pass->keep + first * out : NULL};

    pooling.in.channels = pooling.out.channels = (uint32_t)channels;
    if (job->unit == 1 || channels == 1)
        (job->is_backward ? pools_best()->backward : pools_best()->forward)(&pooling);
    else if (job->is_backward)
        pool_transposed(job, pooling, out, in, workspace);
    else
        pool_transposed(job, pooling, in, out, workspace);
}

static void pool_items(const void *arg, struct part part)
{
    const struct job *job = arg;
    const size_t channels = job->pass->node->in.channels;

    if (job->unit == 1) {
        pool_channels(job, part.first, part.end - part.first, NULL);
        return;
    }
    for (size_t c = part.first * job->unit; c < part.end * job->unit; c += job->unit)
        pool_channels(job, c, size_min(channels - c, job->unit), part.workspace);
}

static void run(const struct op_pass *pass, bool is_backward)
{
    const struct nn_shape in = pass->node->in;
    const size_t few = pass->count == 1 ? LONE_CHANNELS : POOL_CHANNELS;
    /* The loops of a global pool need no transposition, except to add up a lone sample. */
    const bool transposes = pass->node->layer.kind == NN_GLOBAL_POOL
                                ? pass->count == 1 && !is_backward
                                : pass->count <= POOL_FEW_SAMPLES;
    const struct job job = {pass, is_backward, transposes ? few : 1};

    split(pass, div_ceil(in.channels, job.unit), shape_size(in) * pass->count * COST_OF_VALUE,
          pool_items, &job);
}

static void forward(const struct op_pass *pass)
{
    run(pass, false);
}

static bool backward(const struct op_pass *pass)
{
    if (pass->dx[0] != NULL)
        run(pass, true);
    return true;
}

const struct op op_max_pool = {
    .keep = max_keep, .workspace = workspace, .forward = forward, .backward = backward};

/* A global pool has a window as large as the image. */
const struct op op_avg_pool = {.workspace = workspace, .forward = forward, .backward = backward};
