/* SPDX-License-Identifier: MIT */
/* Pools, on their own or in the tail of a step.  A global pool's window is the whole image. */
#include "../../base/sizes.h"
#include "../kernels/pool_jobs.h"
#include "elements.h"

static struct pool_axis axis_of(const struct nn_layer *layer, int axis, uint32_t in, uint32_t out)
{
    /* All strides beyond the padded image have the same single window. */
    const size_t stride = size_min(layer->stride[axis], in + 2 * (size_t)layer->pad[axis]);

    return (struct pool_axis){.in = divisor_of(in),
                              .out = divisor_of(out),
                              .stride = divisor_of(stride),
                              .taps = layer->kernel[axis],
                              .pad = layer->pad[axis]};
}

static struct pool_job job_of(const struct gpu_pass *pass, uint64_t quads)
{
    const struct node *node = pass->node;
    const struct nn_layer *layer = &node->layer;

    return (struct pool_job){.quads = (uint32_t)quads,
                             .pixel_quads = divisor_of(gpu_quads(pass, 1)),
                             .rows = axis_of(layer, 0, node->in.height, node->out.height),
                             .cols = axis_of(layer, 1, node->in.width, node->out.width),
                             .share = (float)(1.0 / ((double)layer->kernel[0] * layer->kernel[1]))};
}

static uint64_t max_keep(const struct gpu_pass *pass)
{
    return pass->is_training ? 4 * gpu_quads(pass, shape_size(pass->node->out)) : 0;
}

static void forward(const struct gpu_pass *pass)
{
    const bool is_max = pass->node->layer.kind == NN_MAX_POOL;
    const uint64_t quads = gpu_quads(pass, shape_size(pass->node->out));
    struct pool_job job = job_of(pass, quads);

    assert(is_max || pass->activation == NULL);
    job.x = recorder_reads(pass->recorder, pass->x[0]);
    job.y = recorder_writes(pass->recorder, pass->y);
    job.activation = gpu_activation(pass->activation);
    if (is_max && pass->is_training)
        job.chosen = recorder_writes(pass->recorder, pass->keep);
    recorder_launch(pass->recorder, is_max ? "max_pool_forward" : "mean_pool_forward",
                    gpu_element_grid(quads), &job, sizeof job);
}

static void backward(const struct gpu_pass *pass)
{
    const bool is_max = pass->node->layer.kind == NN_MAX_POOL;
    const uint64_t quads = gpu_quads(pass, shape_size(pass->node->in));
    struct pool_job job = job_of(pass, quads);

    if (pass->dx[0].region.count == 0)
        return;
    job.dy = recorder_reads(pass->recorder, pass->dy);
    job.dx = gpu_target(pass->recorder, &pass->dx[0]);
    if (is_max)
        job.chosen = recorder_reads(pass->recorder, pass->keep);
    recorder_launch(pass->recorder, is_max ? "max_pool_backward" : "mean_pool_backward",
                    gpu_element_grid(quads), &job, sizeof job);
}

const struct gpu_op gpu_max_pool = {.keep = max_keep, .forward = forward, .backward = backward};
const struct gpu_op gpu_avg_pool = {.forward = forward, .backward = backward};
