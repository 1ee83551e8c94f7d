/* SPDX-License-Identifier: MIT */
/* Dropout.  Outside training it is a copy. */
#include "../../formulas/dropout.h"

#include "../../base/sizes.h"
#include "../kernels/dropout_jobs.h"
#include "elements.h"

static void apply_mask(const struct gpu_pass *pass, const struct gpu_gradient *to,
                       struct region from)
{
    const size_t values = shape_size(pass->node->out);
    const struct dropout_job job = {.seed = pass->seed,
                                    .purpose = purpose_dropout,
                                    .x = recorder_reads(pass->recorder, from),
                                    .header = recorder_reads(pass->recorder, pass->header),
                                    .ids = recorder_reads(pass->recorder, pass->ids),
                                    .values = (uint32_t)values,
                                    .columns = divisor_of(pass->columns.count),
                                    .layer = pass->node->idx,
                                    .limit = dropout_limit(pass->node->layer.value),
                                    .scale = dropout_scale(pass->node->layer.value),
                                    .to = gpu_target(pass->recorder, to)};

    assert(pass->header.count > 0);
    assert(pass->ids.count > 0);
    recorder_launch(pass->recorder, "drop_values",
                    gpu_element_grid(div_ceil(values, DROPOUT_VALUES) * pass->columns.count), &job,
                    sizeof job);
}

static void forward(const struct gpu_pass *pass)
{
    if (pass->is_training)
        apply_mask(pass, &(struct gpu_gradient){.region = pass->y}, pass->x[0]);
    else
        gpu_copy_values(pass, pass->y, pass->x[0], shape_size(pass->node->out));
}

static void backward(const struct gpu_pass *pass)
{
    if (pass->dx[0].region.count > 0)
        apply_mask(pass, &pass->dx[0], pass->dy);
}

const struct gpu_op gpu_dropout = {.forward = forward, .backward = backward};
