/* SPDX-License-Identifier: MIT */
/* The norm over all values of a sample. */
#include "../../model/orders.h"
#include "../kernels/layer_norm_jobs.h"
#include "op.h"
#include "strip.h"

static uint64_t keep(const struct gpu_pass *pass)
{
    return pass->is_training ? 2 * (uint64_t)pass->columns.count : 0;
}

static struct layer_norm_job job_of(const struct gpu_pass *pass)
{
    const uint32_t values = (uint32_t)shape_size(pass->node->in);

    return (struct layer_norm_job){.x = recorder_reads(pass->recorder, pass->x[0]),
                                   .values = values,
                                   .parameters = pass->node->layer.no_bias ? values : 2 * values,
                                   .has_partial_sums = has_partial_sums(pass->node),
                                   .columns = pass->columns,
                                   .leaves = divisor_of(pass->columns.leaves)};
}

static void forward(const struct gpu_pass *pass)
{
    const struct node *node = pass->node;
    struct layer_norm_job job = job_of(pass);

    job.y = recorder_writes(pass->recorder, pass->y);
    job.activation = gpu_activation(pass->activation);
    job.weight = gpu_reads_tensor(pass, node->at.weight, job.values);
    if (!node->layer.no_bias)
        job.bias = gpu_reads_tensor(pass, node->at.bias, job.values);
    if (pass->is_training)
        job.kept = recorder_writes(pass->recorder, pass->keep);
    recorder_launch(pass->recorder, "layer_norm_forward", gpu_strip_grid(pass->columns, 1), &job,
                    sizeof job);
}

static struct layer_norm_job backward_job_of(const struct gpu_pass *pass)
{
    struct layer_norm_job job = job_of(pass);

    job.dy = recorder_reads(pass->recorder, pass->dy);
    job.kept = recorder_reads(pass->recorder, pass->keep);
    return job;
}

static void input_gradient(const struct gpu_pass *pass)
{
    struct layer_norm_job job = backward_job_of(pass);

    job.weight = gpu_reads_tensor(pass, pass->node->at.weight, job.values);
    job.dx = gpu_target(pass->recorder, &pass->dx[0]);
    recorder_launch(pass->recorder, "layer_norm_backward", gpu_strip_grid(pass->columns, 2), &job,
                    sizeof job);
}

static void parameter_gradients(const struct gpu_pass *pass)
{
    const uint64_t leaves = pass->columns.leaves;
    struct layer_norm_job job = backward_job_of(pass);
    const struct region parts = recorder_scratch(pass->recorder, leaves * job.parameters);
    const struct grid grid = {
        {div_ceil(leaves * job.values, LAYER_SUMS_TEAMS)}, LAYER_SUMS_THREADS, LAYER_SUMS_FLOATS};

    assert(pass->node->at.bias == pass->node->at.weight + job.values);
    job.parts = recorder_writes(pass->recorder, parts);
    recorder_launch(pass->recorder, "layer_norm_sums", grid, &job, sizeof job);
    gpu_add_parts(pass, parts, pass->columns.leaves, pass->node->at.weight);
}

static void backward(const struct gpu_pass *pass)
{
    if (pass->dx[0].region.count > 0)
        input_gradient(pass);
    if (!pass->node->frozen)
        parameter_gradients(pass);
}

const struct gpu_op gpu_layer_norm = {.keep = keep, .forward = forward, .backward = backward};
