/* SPDX-License-Identifier: MIT */
#include "winograd.h"

#include "../../base/sizes.h"
#include "../../model/orders.h"
#include "../kernels/conv_jobs.h"
#include "product.h"

/* For an image, and tiles that cover `outputs`. */
static struct tiles_job tiles_of(const struct gpu_pass *pass, struct nn_shape image,
                                 struct nn_shape outputs)
{
    const struct columns columns = pass->columns;
    const size_t across = div_ceil(outputs.width, WINOGRAD_TILE);
    const size_t tiles = div_ceil(outputs.height, WINOGRAD_TILE) * across;

    return (struct tiles_job){.channels = image.channels,
                              .size = {image.height, image.width},
                              .outputs = {outputs.height, outputs.width},
                              .tiles_across = divisor_of(across),
                              .columns = columns,
                              .tile_columns = gpu_columns(columns.leaves, tiles * columns.leaf,
                                                          tiles * columns.last_leaf),
                              .samples = {divisor_of(columns.leaf), divisor_of(columns.last_leaf)}};
}

static uint64_t points_floats(const struct tiles_job *job)
{
    return (uint64_t)WINOGRAD_POINTS * job->channels * job->tile_columns.count;
}

static void transform(const struct gpu_pass *pass, const char *kernel, const struct tiles_job *job)
{
    const struct grid grid = {
        {div_ceil(job->tile_columns.count, CONV_THREADS), job->channels}, CONV_THREADS, 0};

    recorder_launch(pass->recorder, kernel, grid, job, sizeof *job);
}

/* The points of the kernels, with aligned lines. */
static struct region transform_kernels(const struct gpu_pass *pass, bool is_backward, uint32_t line)
{
    const struct node *node = pass->node;
    const size_t floats = (size_t)(is_backward ? node->layer.units : node->in.channels) * line;
    const struct region points = recorder_scratch(pass->recorder, WINOGRAD_POINTS * floats);
    const struct kernel_points_job job = {.weights = gpu_reads_weight(pass),
                                          .points = recorder_writes(pass->recorder, points),
                                          .units = node->layer.units,
                                          .channels = node->in.channels,
                                          .is_backward = is_backward,
                                          .line = divisor_of(line)};

    recorder_launch(pass->recorder, "winograd_kernels",
                    (struct grid){{div_ceil(floats, CONV_THREADS)}, CONV_THREADS, 0}, &job,
                    sizeof job);
    return points;
}

/* The gradient by the input is the same correlation, over dy and with flipped kernels. */
struct correlation {
    bool is_backward;
    struct region image;
    struct region points; /* of the image */
    struct tiles_job in, out;
};

/* Does all but the last transform, and notes its points for that launch. */
static void correlate(const struct gpu_pass *pass, struct correlation *c)
{
    struct recorder *recorder = pass->recorder;
    const uint32_t columns = c->in.tile_columns.count, line = (c->out.channels + 3) / 4 * 4;
    const struct region kernels = transform_kernels(pass, c->is_backward, line);
    const struct region sums = recorder_scratch(recorder, points_floats(&c->out));

    c->in.image.at = recorder_reads(recorder, c->image);
    c->in.points = recorder_writes(recorder, c->points);
    transform(pass, "winograd_input", &c->in);
    product_launch(recorder, PRODUCT_TRANSPOSED,
                   (struct product_job){.rows = c->out.channels,
                                        .cols = columns,
                                        .terms = c->in.channels,
                                        .a = recorder_reads(recorder, kernels),
                                        .x = recorder_reads(recorder, c->points),
                                        .a_stride = line,
                                        .x_stride = columns,
                                        .y_stride = columns,
                                        .a_batch = c->in.channels * line,
                                        .x_batch = c->in.channels * columns,
                                        .y_batch = c->out.channels * columns,
                                        .y = {.at = recorder_writes(recorder, sums)}},
                   WINOGRAD_POINTS);
    c->out.points = recorder_reads(recorder, sums);
}

uint64_t gpu_winograd_keep(const struct gpu_pass *pass)
{
    const struct node *node = pass->node;
    const struct tiles_job x = tiles_of(pass, node->in, winograd_outputs(node, pass->pool));

    return pass->is_training && !node->frozen ? points_floats(&x) : 0;
}

void gpu_winograd_output(const struct gpu_pass *pass)
{
    const struct node *node = pass->node;
    const struct nn_shape outputs = winograd_outputs(node, pass->pool);
    struct correlation c = {.image = pass->x[0],
                            .points = pass->keep,
                            .in = tiles_of(pass, node->in, outputs),
                            .out = tiles_of(pass, node->out, outputs)};

    if (c.points.count == 0)
        c.points = recorder_scratch(pass->recorder, points_floats(&c.in));
    for (int k = 0; k < 2; k++)
        c.in.pad[k] = node->layer.pad[k];
    correlate(pass, &c);
    c.out.image.at = recorder_writes(pass->recorder, pass->y);
    c.out.bias = gpu_reads_bias(pass);
    c.out.activation = gpu_activation(pass->activation);
    transform(pass, "winograd_output", &c.out);
}

void gpu_winograd_input_gradient(const struct gpu_pass *pass)
{
    const struct node *node = pass->node;
    struct correlation c = {.is_backward = true,
                            .image = pass->dy,
                            .in = tiles_of(pass, node->out, node->in),
                            .out = tiles_of(pass, node->in, node->in)};

    c.points = recorder_scratch(pass->recorder, points_floats(&c.in));
    for (int k = 0; k < 2; k++)
        c.in.pad[k] = node->layer.kernel[k] - 1 - node->layer.pad[k];
    correlate(pass, &c);
    c.out.image = gpu_target(pass->recorder, &pass->dx[0]);
    transform(pass, "winograd_output", &c.out);
}

/* Each leaf is transformed back before the tree adds it to the others. */
static void restore_kernels(const struct gpu_pass *pass, struct region sums)
{
    const struct node *node = pass->node;
    const uint32_t leaves = pass->columns.leaves;
    const size_t weights = node->layer.units * node_fan_in(node);
    const struct region parts = gpu_leaf_parts(pass, node->at.weight, weights);
    const struct kernel_gradient_job job = {.sums = recorder_reads(pass->recorder, sums),
                                            .gradients = recorder_writes(pass->recorder, parts),
                                            .leaves = leaves,
                                            .pairs = node->layer.units * node->in.channels};
    const struct grid grid = {{div_ceil(job.pairs, CONV_THREADS), leaves},
                              CONV_THREADS,
                              CONV_THREADS * node->layer.kernel[0] * node->layer.kernel[1]};

    recorder_launch(pass->recorder, "winograd_kernel_gradient", grid, &job, sizeof job);
    gpu_add_parts(pass, parts, leaves, node->at.weight);
}

void gpu_winograd_weight_gradient(const struct gpu_pass *pass)
{
    struct recorder *recorder = pass->recorder;
    const struct node *node = pass->node;
    struct tiles_job dy = tiles_of(pass, node->out, winograd_outputs(node, pass->pool));
    const uint32_t units = node->layer.units, channels = node->in.channels;
    const uint32_t leaves = pass->columns.leaves, columns = dy.tile_columns.count;
    const struct region points = recorder_scratch(recorder, points_floats(&dy));
    const struct region sums =
        recorder_scratch(recorder, (uint64_t)WINOGRAD_POINTS * leaves * units * channels);

    dy.image.at = recorder_reads(recorder, pass->dy);
    dy.points = recorder_writes(recorder, points);
    transform(pass, "winograd_output_gradient", &dy);
    product_launch(recorder, PRODUCT_LEAVES,
                   (struct product_job){.rows = units,
                                        .cols = channels,
                                        .a = recorder_reads(recorder, points),
                                        .x = recorder_reads(recorder, pass->keep),
                                        .a_stride = columns,
                                        .x_stride = columns,
                                        .y_stride = channels,
                                        .a_batch = units * columns,
                                        .x_batch = channels * columns,
                                        .y_batch = units * channels,
                                        .y = {.at = recorder_writes(recorder, sums)},
                                        .columns = dy.tile_columns,
                                        .parts = divisor_of(leaves),
                                        .part_leaves = 1},
                   WINOGRAD_POINTS);
    restore_kernels(pass, sums);
}
