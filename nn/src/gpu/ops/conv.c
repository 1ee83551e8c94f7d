/* SPDX-License-Identifier: MIT */
/* A convolution: a product for each group, whose x is gathered from the image as it is needed. */
#include "../../base/sizes.h"
#include "../../model/orders.h"
#include "../kernels/conv_jobs.h"
#include "product.h"
#include "winograd.h"

static bool uses_winograd(const struct gpu_pass *pass)
{
    return (pass->is_training ? winograd_applies : winograd_predicts)(pass->node);
}

static uint64_t keep(const struct gpu_pass *pass)
{
    return uses_winograd(pass) ? gpu_winograd_keep(pass) : 0;
}

static uint32_t plane_of(const struct gpu_pass *pass, struct nn_shape shape)
{
    return shape.height * shape.width * pass->columns.count;
}

static void direct_output(const struct gpu_pass *pass)
{
    const struct node *node = pass->node;
    const struct nn_layer *l = &node->layer;
    const uint32_t units = l->units / l->groups, terms = (uint32_t)node_fan_in(node);
    const uint32_t columns = pass->columns.count, plane = plane_of(pass, node->out);
    const struct product_job job = {.rows = units,
                                    .cols = plane,
                                    .terms = terms,
                                    .a = gpu_reads_weight(pass),
                                    .x = recorder_reads(pass->recorder, pass->x[0]),
                                    .start = gpu_reads_bias(pass),
                                    .a_stride = terms,
                                    .y_stride = plane,
                                    .a_batch = units * terms,
                                    .x_batch =
                                        node->in.channels / l->groups * plane_of(pass, node->in),
                                    .y_batch = units * plane,
                                    .y = {.at = recorder_writes(pass->recorder, pass->y)},
                                    .activation = gpu_activation(pass->activation),
                                    .window = {.size = {node->in.height, node->in.width},
                                               .stride = {l->stride[0], l->stride[1]},
                                               .pad = {(int32_t)l->pad[0], (int32_t)l->pad[1]},
                                               .samples = divisor_of(columns),
                                               .out_width = divisor_of(node->out.width),
                                               .taps_across = divisor_of(l->kernel[1]),
                                               .middle = divisor_of(l->kernel[0]),
                                               .y_step = {node->out.width * columns, columns}}};

    product_launch(pass->recorder, PRODUCT_WINDOW, job, l->groups);
}

static void forward(const struct gpu_pass *pass)
{
    (uses_winograd(pass) ? gpu_winograd_output : direct_output)(pass);
}

/* With a stride of n, every n-th pixel of the input meets the same taps, every n-th of the kernel.
 * The gradient of each such phase is a correlation of its own over dy.  Pairs are (height, width).
 */
struct phase {
    uint32_t first[2], pixels[2];
    uint32_t taps[2], last_tap[2]; /* a phase may have no taps */
    int32_t pad[2];
    uint32_t terms, line; /* of a channel's flipped weights, without and with alignment */
};

static struct phase phase_of(const struct node *node, uint32_t y, uint32_t x)
{
    const struct nn_layer *l = &node->layer;
    const uint32_t size[2] = {node->in.height, node->in.width};
    struct phase p = {.first = {y, x}};

    for (int k = 0; k < 2; k++) {
        const uint32_t padded = p.first[k] + l->pad[k], first_tap = padded % l->stride[k];

        p.pixels[k] = (uint32_t)div_ceil(size[k] - p.first[k], l->stride[k]);
        if (first_tap < l->kernel[k])
            p.taps[k] = (uint32_t)div_ceil(l->kernel[k] - first_tap, l->stride[k]);
        p.last_tap[k] = first_tap + (p.taps[k] - 1) * l->stride[k];
        p.pad[k] = (int32_t)p.taps[k] - 1 - (int32_t)(padded / l->stride[k]);
    }
    p.terms = p.taps[0] * (l->units / l->groups) * p.taps[1];
    p.line = (p.terms + 3) / 4 * 4;
    return p;
}

static struct region flip_weights(const struct gpu_pass *pass, const struct phase *p)
{
    const struct node *node = pass->node;
    const struct nn_layer *l = &node->layer;
    const struct region flipped =
        recorder_scratch(pass->recorder, (uint64_t)node->in.channels * p->line);

    if (p->terms == 0)
        return flipped;
    const struct flip_job job = {.from = gpu_reads_weight(pass),
                                 .to = recorder_writes(pass->recorder, flipped),
                                 .count = (uint32_t)flipped.count,
                                 .line = divisor_of(p->line),
                                 .units = divisor_of(l->units / l->groups),
                                 .channels = divisor_of(node->in.channels / l->groups),
                                 .taps_across = divisor_of(p->taps[1]),
                                 .terms = p->terms,
                                 .taps = {l->kernel[0], l->kernel[1]},
                                 .stride = {l->stride[0], l->stride[1]},
                                 .last_tap = {p->last_tap[0], p->last_tap[1]}};

    recorder_launch(pass->recorder, "flip_weights",
                    (struct grid){{div_ceil(flipped.count, CONV_THREADS)}, CONV_THREADS, 0}, &job,
                    sizeof job);
    return flipped;
}

static void phase_gradient(const struct gpu_pass *pass, struct phase p)
{
    const struct node *node = pass->node;
    const struct nn_layer *l = &node->layer;
    const uint32_t channels = node->in.channels / l->groups, columns = pass->columns.count;
    const uint32_t offset = (p.first[0] * node->in.width + p.first[1]) * columns;
    const struct region flipped = flip_weights(pass, &p);
    struct product_job job = {
        .rows = channels,
        .cols = p.pixels[0] * p.pixels[1] * columns,
        .terms = p.terms,
        .a = recorder_reads(pass->recorder, flipped),
        .x = recorder_reads(pass->recorder, pass->dy),
        .a_stride = p.line,
        .y_stride = plane_of(pass, node->in),
        .a_batch = channels * p.line,
        .x_batch = l->units / l->groups * plane_of(pass, node->out),
        .y_batch = channels * plane_of(pass, node->in),
        .y = gpu_target(pass->recorder, &pass->dx[0]),
        .window = {.size = {node->out.height, node->out.width},
                   .stride = {1, 1},
                   .pad = {p.pad[0], p.pad[1]},
                   .samples = divisor_of(columns),
                   .out_width = divisor_of(p.pixels[1]),
                   .taps_across = divisor_of(size_max(p.taps[1], 1)),
                   .middle = divisor_of(l->units / l->groups),
                   .rows_first = true,
                   .y_step = {l->stride[0] * node->in.width * columns, l->stride[1] * columns}}};

    job.y.at += offset;
    job.y.gate_outputs += offset;
    product_launch(pass->recorder, PRODUCT_WINDOW, job, l->groups);
}

static void direct_input_gradient(const struct gpu_pass *pass)
{
    const struct node *node = pass->node;

    for (uint32_t y = 0; y < size_min(node->layer.stride[0], node->in.height); y++) {
        for (uint32_t x = 0; x < size_min(node->layer.stride[1], node->in.width); x++)
            phase_gradient(pass, phase_of(node, y, x));
    }
}

static void backward(const struct gpu_pass *pass)
{
    if (pass->dx[0].region.count > 0)
        (uses_winograd(pass) ? gpu_winograd_input_gradient : direct_input_gradient)(pass);
    if (pass->node->frozen)
        return;
    if (uses_winograd(pass)) {
        gpu_winograd_weight_gradient(pass);
        dots_bias(pass);
    } else {
        dots_weights_and_bias(pass);
    }
}

const struct gpu_op gpu_conv = {.keep = keep, .forward = forward, .backward = backward};
