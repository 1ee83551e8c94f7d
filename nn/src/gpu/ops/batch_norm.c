/* SPDX-License-Identifier: MIT */
/* The norm of each channel over a leaf, with the add and the activations that may follow it. */
#include "../../base/sizes.h"
#include "../kernels/batch_norm_jobs.h"
#include "elements.h"

enum {
    LONG_ROW_QUADS = NORM_THREADS
}; /* from here on, every thread of a block has work in a row */

static bool uses_running_statistics(const struct gpu_pass *pass)
{
    return !pass->is_training || pass->node->frozen;
}

static uint64_t row_count(const struct gpu_pass *pass)
{
    return (uint64_t)pass->node->in.channels * pass->columns.leaves;
}

static uint64_t keep(const struct gpu_pass *pass)
{
    return uses_running_statistics(pass) ? 0 : row_count(pass) * NORM_STATISTICS;
}

/* Of all its tensors, which are adjacent. */
static size_t parameter_count(const struct node *node)
{
    const size_t count = (node->layer.no_bias ? 3u : 4u) * (size_t)node->in.channels;

    assert(node->at.weight + count == node->at.variance + node->in.channels);
    return count;
}

static struct batch_norm_job job_of(const struct gpu_pass *pass)
{
    const struct node *node = pass->node;
    const uint32_t pixels = node->in.height * node->in.width;

    return (struct batch_norm_job){
        .tensors = gpu_reads_tensor(pass, node->at.weight, parameter_count(node)),
        .channels = node->in.channels,
        .pixels = pixels,
        .has_bias = !node->layer.no_bias,
        .columns = pass->columns,
        .leaves = divisor_of(pass->columns.leaves),
        .leaf_quads = divisor_of(div_ceil(pass->columns.leaf, 4)),
        .channel_quads = divisor_of(gpu_quads(pass, pixels)),
        .before_add = gpu_activation(pass->before_add),
        .activation = gpu_activation(pass->activation)};
}

static struct region find_running_statistics(const struct gpu_pass *pass)
{
    const uint64_t channels = pass->node->in.channels;
    const struct region statistics = recorder_scratch(pass->recorder, channels * NORM_STATISTICS);
    struct batch_norm_job job = job_of(pass);

    job.statistics = recorder_writes(pass->recorder, statistics);
    recorder_launch(pass->recorder, "running_statistics", gpu_element_grid(channels), &job,
                    sizeof job);
    return statistics;
}

struct norm_kernels {
    const char *running, *short_rows, *long_rows;
};

static void launch(const struct gpu_pass *pass, const struct batch_norm_job *job,
                   struct norm_kernels kernels)
{
    const char *kernel = kernels.long_rows;
    struct grid grid = {{row_count(pass)}, NORM_THREADS, NORM_SHARED_FLOATS};

    if (uses_running_statistics(pass)) {
        kernel = kernels.running;
        grid = gpu_element_grid(gpu_quads(pass, shape_size(pass->node->in)));
    } else if ((uint64_t)job->pixels * job->leaf_quads.by < LONG_ROW_QUADS) {
        kernel = kernels.short_rows;
        grid.blocks[0] = div_ceil(row_count(pass), NORM_THREADS / NORM_SHORT_TEAM);
    }
    recorder_launch(pass->recorder, kernel, grid, job, sizeof *job);
}

static void forward(const struct gpu_pass *pass)
{
    struct recorder *recorder = pass->recorder;
    const place statistics = uses_running_statistics(pass)
                                 ? recorder_reads(recorder, find_running_statistics(pass))
                                 : recorder_writes(recorder, pass->keep);
    struct batch_norm_job job = job_of(pass);

    job.statistics = statistics;
    job.x = recorder_reads(recorder, pass->x[0]);
    job.other = pass->has_add ? recorder_reads(recorder, pass->x[1]) : 0;
    job.y = recorder_writes(recorder, pass->y);
    launch(
        pass, &job,
        (struct norm_kernels){"running_norm_forward", "short_norm_forward", "long_norm_forward"});
}

static void backward(const struct gpu_pass *pass)
{
    struct recorder *recorder = pass->recorder;
    const struct node *node = pass->node;
    const struct region statistics = node->frozen ? find_running_statistics(pass) : pass->keep;
    struct batch_norm_job job = job_of(pass);
    struct region parts = {0};

    assert(pass->is_training);
    if (!node->frozen)
        parts = recorder_scratch(recorder, pass->columns.leaves * parameter_count(node));
    job.statistics = recorder_reads(recorder, statistics);
    job.parts = recorder_writes(recorder, parts);
    job.x = recorder_reads(recorder, pass->x[0]);
    job.dy = recorder_reads(recorder, pass->dy);
    if (pass->dx[0].region.count > 0)
        job.dx = gpu_target(recorder, &pass->dx[0]);
    if (pass->has_add && pass->dx[1].region.count > 0)
        job.d_other = gpu_target(recorder, &pass->dx[1]);
    launch(pass, &job,
           (struct norm_kernels){"running_norm_backward", "short_norm_backward",
                                 "long_norm_backward"});
    if (!node->frozen)
        gpu_add_parts(pass, parts, pass->columns.leaves, node->at.weight);
}

const struct gpu_op gpu_batch_norm = {.keep = keep, .forward = forward, .backward = backward};
