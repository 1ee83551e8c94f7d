/* SPDX-License-Identifier: MIT */
#include "nn/internal/device_product.h"

#include "../../base/sizes.h"
#include "../kernels/ieee_product_jobs.h"
#include "lane.h"
#include "nn/internal/ordered.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

static_assert((int)IEEE_CHAIN == (int)NN_CHAIN_TERMS, "the kernels have the order of the CPU");

void nn_lane_release(struct nn_lane *lane, struct device_memory *memory)
{
    lane->queue->driver->release(lane->queue, memory);
}

const struct nn_device *nn_lane_device(const struct nn_lane *lane)
{
    return lane->queue;
}

int nn_lane_stage(struct nn_lane *lane, size_t len, void **out)
{
    const int err = lane_reserve(lane, 0, len);

    if (err == 0)
        *out = lane->host.bytes;
    return err;
}

int nn_lane_upload(struct nn_lane *lane, struct device_memory *memory, void *staged, size_t len)
{
    return lane->queue->driver->upload(lane->queue, &(struct device_copy){memory, 0, staged, len});
}

int nn_lane_download(struct nn_lane *lane, struct device_memory *memory, void *staged, size_t len)
{
    return lane->queue->driver->download(lane->queue,
                                         &(struct device_copy){memory, 0, staged, len});
}

static size_t item_of(const struct nn_device_product *product)
{
    return product->f64 ? sizeof(double) : sizeof(float);
}

static struct ieee_operand operand_of(struct nn_factor_strides strides)
{
    return (struct ieee_operand){0, strides.matrix, strides.outer, strides.term};
}

static struct ieee_product_job job_of(const struct nn_device_product *product)
{
    const uint64_t range_terms = product->range_terms > 0 ? product->range_terms : product->k;

    return (struct ieee_product_job){.a = operand_of(product->strides[0]),
                                     .b = operand_of(product->strides[1]),
                                     .c_range = product->count * product->m * product->n,
                                     .rows = (uint32_t)product->m,
                                     .cols = (uint32_t)product->n,
                                     .terms = (uint32_t)product->k,
                                     .range_terms = (uint32_t)range_terms,
                                     .launch_terms = (uint32_t)range_terms,
                                     .row_tiles = (uint32_t)div_ceil(product->m, IEEE_SIDE),
                                     .adds = product->adds,
                                     .is_aligned = product->n * item_of(product) % 16 == 0};
}

/* Of as many of the matrices from `first` on as a grid can have. */
static struct launch launch_of(const struct nn_device *device,
                               const struct nn_device_product *product, struct ieee_product_job job,
                               uint64_t first)
{
    const bool is_thin = size_min(job.rows, job.cols) <= IEEE_THIN_VECTORS_MAX;
    const uint32_t stage_floats =
        (uint32_t)(IEEE_STAGE_ELEMENTS * item_of(product) / sizeof(float));
    const uint32_t stages = driver_stages(device, IEEE_STAGES, stage_floats);
    struct launch launch = {
        .grid = {job.row_tiles * (uint32_t)div_ceil(job.cols, IEEE_SIDE),
                 (uint32_t)size_min(product->count - first, KERNEL_GRID_SIDE_MAX),
                 (uint32_t)div_ceil(job.terms, job.range_terms)},
        .threads = IEEE_THREADS,
        .shared_floats = stages * stage_floats,
        .job_len = sizeof job};

    if (is_thin) {
        launch.grid[0] = (uint32_t)div_ceil(size_max(job.rows, job.cols), IEEE_THIN_THREADS);
        launch.threads = IEEE_THIN_THREADS;
        launch.shared_floats = IEEE_THIN_STAGE_LEN / sizeof(float) * IEEE_THIN_LINE;
    }
    snprintf(launch.kernel, sizeof launch.kernel, "ieee_%s_f%d", is_thin ? "thin" : "product",
             product->f64 ? 64 : 32);
    job.stages = stages;
    job.a.at += first * job.a.matrix;
    job.b.at += first * job.b.matrix;
    job.c_at += first * product->m * product->n;
    memcpy(launch.job, &job, sizeof job);
    return launch;
}

int nn_lane_multiply(struct nn_lane *lane, const struct nn_device_product *product,
                     struct device_memory *const memories[3])
{
    struct nn_device *queue = lane->queue;
    uint64_t first = 0;
    int err = NN_OK;

    for (; first < product->count && err == 0; first += KERNEL_GRID_SIDE_MAX) {
        struct launch launch = launch_of(queue, product, job_of(product), first);

        launch.inputs[0] = memories[0];
        launch.inputs[1] = memories[1];
        err = queue->driver->launch(queue, memories[2], &launch);
        if (err && first > 0)
            err = NN_EDEVICE; /* a part of C has changed */
    }
    return err;
}

/* ---------- the memory and the stream of a different library ---------- */

/* A card that drives a screen should be free again within about 50 ms.  A consumer's card is far
 * slower in double. */
static uint64_t terms_per_launch(const struct nn_foreign_product *product, uint64_t ranges)
{
    const struct nn_device_product *shape = &product->shape;
    const uint64_t multiplications = UINT64_C(1) << (shape->f64 ? 33 : 38);
    const uint64_t terms = multiplications / ranges / shape->count / shape->m / shape->n;

    return size_max(terms / IEEE_CHAIN, 1) * IEEE_CHAIN;
}

static int queue_ranges(struct nn_device *queue, const struct nn_foreign_product *product,
                        uint64_t ranges)
{
    const struct nn_device_product *shape = &product->shape;
    const struct foreign_places places = {
        product->stream, ranges > 1 ? product->partials : product->c, {product->a, product->b}};
    const uint64_t step = terms_per_launch(product, ranges);
    struct ieee_product_job job = job_of(shape);
    int err = NN_OK;

    job.is_aligned &= places.memory % 16 == 0;
    for (uint64_t term = 0; term < job.range_terms; term += step) {
        job.first_term = (uint32_t)term;
        job.launch_terms = (uint32_t)size_min(step, job.range_terms - term);
        job.adds = term > 0;
        for (uint64_t first = 0; first < shape->count && err == 0; first += KERNEL_GRID_SIDE_MAX) {
            const struct launch launch = launch_of(queue, shape, job, first);

            err = queue->driver->launch_foreign(queue, &places, &launch);
        }
    }
    return err;
}

int nn_lane_multiply_foreign(struct nn_lane *lane, const struct nn_foreign_product *product)
{
    const struct nn_device_product *shape = &product->shape;
    const struct ieee_total_job job = {shape->count * shape->m * shape->n,
                                       div_ceil(shape->k, job_of(shape).range_terms)};

    assert(lane->queue->driver->launch_foreign);
    assert(!shape->adds);
    const int err = queue_ranges(lane->queue, product, job.ranges);
    if (err || job.ranges == 1)
        return err;
    const struct foreign_places places = {
        product->stream, product->c, {product->partials, product->partials}};
    struct launch launch = {.grid = {(uint32_t)div_ceil(job.elements, IEEE_THREADS), 1, 1},
                            .threads = IEEE_THREADS,
                            .job_len = sizeof job};

    snprintf(launch.kernel, sizeof launch.kernel, "ieee_total_f%d", shape->f64 ? 64 : 32);
    memcpy(launch.job, &job, sizeof job);
    return lane->queue->driver->launch_foreign(lane->queue, &places, &launch);
}
