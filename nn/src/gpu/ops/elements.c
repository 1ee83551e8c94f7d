/* SPDX-License-Identifier: MIT */
/* The layers that look at one value at a time: activations, joins, and a norm by constants. */
#include "elements.h"

#include "../../base/sizes.h"
#include "../kernels/elements_jobs.h"

static_assert((int)NORMALIZE_CHANNELS == (int)NN_NORMALIZED_MAX, "a job holds all constants");

uint64_t gpu_quads(const struct gpu_pass *pass, size_t values)
{
    return (uint64_t)values * (pass->columns.count / 4);
}

struct grid gpu_element_grid(uint64_t items)
{
    return (struct grid){{div_ceil(items, ELEMENT_THREADS)}, ELEMENT_THREADS, 0};
}

void gpu_copy_values(const struct gpu_pass *pass, struct region to, struct region from,
                     size_t values)
{
    const uint64_t quads = gpu_quads(pass, values);
    const struct activate_job job = {.x = recorder_reads(pass->recorder, from),
                                     .y = recorder_writes(pass->recorder, to),
                                     .quads = (uint32_t)quads};

    recorder_launch(pass->recorder, "activate_values", gpu_element_grid(quads), &job, sizeof job);
}

static uint64_t output_quads(const struct gpu_pass *pass)
{
    return gpu_quads(pass, shape_size(pass->node->out));
}

/* Either gradient may be NULL, or not needed. */
static void hand_on(struct recorder *recorder, struct region dy, const struct gpu_gradient *first,
                    const struct gpu_gradient *second)
{
    struct hand_on_job job = {.quads = (uint32_t)(dy.count / 4)};

    if (first != NULL && first->region.count > 0)
        job.first = gpu_target(recorder, first);
    if (second != NULL && second->region.count > 0)
        job.second = gpu_target(recorder, second);
    if (job.first.at == 0 && job.second.at == 0)
        return;
    job.dy = recorder_reads(recorder, dy);
    recorder_launch(recorder, "hand_on", gpu_element_grid(dy.count / 4), &job, sizeof job);
}

/* The values of a region from `first` up to `end`. */
static struct region values_of(const struct gpu_pass *pass, struct region whole, size_t first,
                               size_t end)
{
    return region_part(whole, 4 * gpu_quads(pass, first), 4 * gpu_quads(pass, end - first));
}

/* ---------- activations, and the add ---------- */

static void activate_sum(const struct gpu_pass *pass, struct region other)
{
    const struct activate_job job = {.x = recorder_reads(pass->recorder, pass->x[0]),
                                     .other = recorder_reads(pass->recorder, other),
                                     .y = recorder_writes(pass->recorder, pass->y),
                                     .quads = (uint32_t)output_quads(pass),
                                     .activation = gpu_activation(pass->activation)};

    recorder_launch(pass->recorder, "activate_values", gpu_element_grid(output_quads(pass)), &job,
                    sizeof job);
}

static void pointwise_forward(const struct gpu_pass *pass)
{
    assert(pass->activation == pass->node);
    activate_sum(pass, (struct region){0});
}

static void pointwise_backward(const struct gpu_pass *pass)
{
    hand_on(pass->recorder, region_part(pass->dy, 0, 4 * output_quads(pass)), &pass->dx[0], NULL);
}

const struct gpu_op gpu_pointwise = {.forward = pointwise_forward, .backward = pointwise_backward};

static void add_forward(const struct gpu_pass *pass)
{
    activate_sum(pass, pass->x[1]);
}

static void add_backward(const struct gpu_pass *pass)
{
    hand_on(pass->recorder, region_part(pass->dy, 0, 4 * output_quads(pass)), &pass->dx[0],
            &pass->dx[1]);
}

const struct gpu_op gpu_add = {.forward = add_forward, .backward = add_backward};

static struct curved_job curved_job_of(const struct gpu_pass *pass)
{
    return (struct curved_job){.x = recorder_reads(pass->recorder, pass->x[0]),
                               .quads = (uint32_t)output_quads(pass),
                               .is_gelu = pass->node->layer.kind == NN_GELU,
                               .is_fast = pass->node->fast_math};
}

static void curved_forward(const struct gpu_pass *pass)
{
    struct curved_job job = curved_job_of(pass);

    job.y = recorder_writes(pass->recorder, pass->y);
    recorder_launch(pass->recorder, "curved_forward", gpu_element_grid(output_quads(pass)), &job,
                    sizeof job);
}

static void curved_backward(const struct gpu_pass *pass)
{
    if (pass->dx[0].region.count == 0)
        return;
    struct curved_job job = curved_job_of(pass);

    job.dy = recorder_reads(pass->recorder, pass->dy);
    job.dx = gpu_target(pass->recorder, &pass->dx[0]);
    recorder_launch(pass->recorder, "curved_backward", gpu_element_grid(output_quads(pass)), &job,
                    sizeof job);
}

const struct gpu_op gpu_curved = {.forward = curved_forward, .backward = curved_backward};

/* ---------- concat ---------- */

/* Channels come first, so each input is one piece of the output. */
static void concat_forward(const struct gpu_pass *pass)
{
    const size_t first = shape_size(pass->node->in), all = shape_size(pass->node->out);

    gpu_copy_values(pass, values_of(pass, pass->y, 0, first), pass->x[0], first);
    gpu_copy_values(pass, values_of(pass, pass->y, first, all), pass->x[1], all - first);
}

static void concat_backward(const struct gpu_pass *pass)
{
    const size_t first = shape_size(pass->node->in), all = shape_size(pass->node->out);

    hand_on(pass->recorder, values_of(pass, pass->dy, 0, first), &pass->dx[0], NULL);
    hand_on(pass->recorder, values_of(pass, pass->dy, first, all), NULL, &pass->dx[1]);
}

const struct gpu_op gpu_concat = {.forward = concat_forward, .backward = concat_backward};

/* ---------- normalize ---------- */

static void scale_channels(const struct gpu_pass *pass, const struct gpu_gradient *to,
                           struct region from, bool centers)
{
    const struct nn_layer *layer = &pass->node->layer;
    struct normalize_job job = {.x = recorder_reads(pass->recorder, from),
                                .quads = (uint32_t)output_quads(pass),
                                .channel_quads = divisor_of(output_quads(pass) / layer->units),
                                .to = gpu_target(pass->recorder, to)};

    for (uint32_t c = 0; c < layer->units; c++) {
        job.mean[c] = centers ? layer->mean[c] : 0.0f;
        job.scale[c] = 1.0f / layer->deviation[c];
    }
    recorder_launch(pass->recorder, "normalize_values", gpu_element_grid(output_quads(pass)), &job,
                    sizeof job);
}

static void normalize_forward(const struct gpu_pass *pass)
{
    scale_channels(pass, &(struct gpu_gradient){.region = pass->y}, pass->x[0], true);
}

static void normalize_backward(const struct gpu_pass *pass)
{
    if (pass->dx[0].region.count > 0)
        scale_channels(pass, &pass->dx[0], pass->dy, false);
}

const struct gpu_op gpu_normalize = {.forward = normalize_forward, .backward = normalize_backward};
