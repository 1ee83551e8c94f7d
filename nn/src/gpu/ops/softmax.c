/* SPDX-License-Identifier: MIT */
/* exp(x) / sum exp(x) over all values of a sample. */
#include "../../model/orders.h"
#include "../kernels/softmax_jobs.h"
#include "op.h"
#include "strip.h"

static void forward(const struct gpu_pass *pass)
{
    const struct softmax_job job = {.x = recorder_reads(pass->recorder, pass->x[0]),
                                    .y = recorder_writes(pass->recorder, pass->y),
                                    .values = (uint32_t)shape_size(pass->node->out),
                                    .columns = pass->columns.count,
                                    .has_partial_sums = has_partial_sums(pass->node)};

    recorder_launch(pass->recorder, "softmax_forward", gpu_strip_grid(pass->columns, 1), &job,
                    sizeof job);
}

static void backward(const struct gpu_pass *pass)
{
    if (pass->dx[0].region.count == 0)
        return;
    const struct softmax_job job = {.y = recorder_reads(pass->recorder, pass->y),
                                    .dy = recorder_reads(pass->recorder, pass->dy),
                                    .values = (uint32_t)shape_size(pass->node->out),
                                    .columns = pass->columns.count,
                                    .dx = gpu_target(pass->recorder, &pass->dx[0])};

    recorder_launch(pass->recorder, "softmax_backward", gpu_strip_grid(pass->columns, 1), &job,
                    sizeof job);
}

const struct gpu_op gpu_softmax = {.forward = forward, .backward = backward};
