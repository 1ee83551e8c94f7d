/* SPDX-License-Identifier: MIT */
/* y (units, columns) = W (units, inputs) x (inputs, columns) + b, and its activation. */
#include "product.h"

#include "../../base/sizes.h"
#include "../../model/orders.h"

static void forward_in_chains(const struct gpu_pass *pass)
{
    const uint32_t inputs = (uint32_t)node_fan_in(pass->node), columns = pass->columns.count;
    const struct product_job job = {.rows = pass->node->layer.units,
                                    .cols = columns,
                                    .terms = inputs,
                                    .a = gpu_reads_weight(pass),
                                    .x = recorder_reads(pass->recorder, pass->x[0]),
                                    .start = gpu_reads_bias(pass),
                                    .a_stride = inputs,
                                    .x_stride = columns,
                                    .y_stride = columns,
                                    .y = {.at = recorder_writes(pass->recorder, pass->y)},
                                    .activation = gpu_activation(pass->activation)};

    product_launch(pass->recorder, PRODUCT_PLAIN, job, 1);
}

/* For the leaves from `first` on. */
static void forward_in_lanes(const struct gpu_pass *pass, uint32_t first)
{
    const struct single_job job = {.units = pass->node->layer.units,
                                   .inputs = (uint32_t)node_fan_in(pass->node),
                                   .weights = gpu_reads_weight(pass),
                                   .bias = gpu_reads_bias(pass),
                                   .x = recorder_reads(pass->recorder, pass->x[0]),
                                   .y = recorder_writes(pass->recorder, pass->y),
                                   .stride = pass->columns.count,
                                   .first_column = first * pass->columns.pitch.by,
                                   .pitch = pass->columns.pitch.by,
                                   .activation = gpu_activation(pass->activation)};
    const struct grid grid = {
        {div_ceil(job.units, SINGLE_THREADS / SUM_LANES), pass->columns.leaves - first},
        SINGLE_THREADS,
        SINGLE_THREADS};

    recorder_launch(pass->recorder, "dense_single", grid, &job, sizeof job);
}

static void forward(const struct gpu_pass *pass)
{
    if (dense_sums_in_lanes(pass->columns.leaf)) {
        forward_in_lanes(pass, 0);
        return;
    }
    forward_in_chains(pass);
    if (dense_sums_in_lanes(pass->columns.last_leaf))
        forward_in_lanes(pass, pass->columns.leaves - 1);
}

static void input_gradient(const struct gpu_pass *pass)
{
    const uint32_t inputs = (uint32_t)node_fan_in(pass->node), columns = pass->columns.count;
    const struct product_job job = {.rows = inputs,
                                    .cols = columns,
                                    .terms = pass->node->layer.units,
                                    .a = gpu_reads_weight(pass),
                                    .x = recorder_reads(pass->recorder, pass->dy),
                                    .a_stride = inputs,
                                    .x_stride = columns,
                                    .y_stride = columns,
                                    .y = gpu_target(pass->recorder, &pass->dx[0])};

    product_launch(pass->recorder, PRODUCT_TRANSPOSED, job, 1);
}

static void weight_gradient(const struct gpu_pass *pass)
{
    const struct node *node = pass->node;
    const size_t weights = node->layer.units * node_fan_in(node);
    struct product_job job = {.rows = node->layer.units,
                              .cols = (uint32_t)node_fan_in(node),
                              .a = recorder_reads(pass->recorder, pass->dy),
                              .x = recorder_reads(pass->recorder, pass->x[0]),
                              .a_stride = pass->columns.count,
                              .x_stride = pass->columns.count,
                              .y_stride = (uint32_t)node_fan_in(node),
                              .y_batch = (uint32_t)weights,
                              .columns = pass->columns};
    /* A smaller pass may have more parts, and must not need more memory. */
    const uint32_t parts_max = product_parts_max(pass->recorder, &job);
    const struct region scratch =
        recorder_scratch(pass->recorder, parts_max > 1 ? parts_max * weights : 0);

    job.part_leaves = product_part_leaves(pass->recorder, &job);
    job.parts = divisor_of(div_ceil(pass->columns.leaves, job.part_leaves));
    const struct region parts = job.parts.by == 1
                                    ? region_part(pass->gradient, node->at.weight, weights)
                                    : region_part(scratch, 0, job.parts.by * weights);

    job.y.at = recorder_writes(pass->recorder, parts);
    product_launch(pass->recorder, PRODUCT_LEAVES, job, 1);
    gpu_add_parts(pass, parts, job.parts.by, node->at.weight);
}

static void backward(const struct gpu_pass *pass)
{
    if (pass->dx[0].region.count > 0)
        input_gradient(pass);
    if (pass->node->frozen)
        return;
    weight_gradient(pass);
    dots_bias(pass);
}

const struct gpu_op gpu_dense = {.forward = forward, .backward = backward};
