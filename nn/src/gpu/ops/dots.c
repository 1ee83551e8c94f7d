/* SPDX-License-Identifier: MIT */
/* The gradients that are summed in lanes: those of a direct convolution, and of every bias. */
#include "product.h"

#include "../../base/sizes.h"
#include "../../model/orders.h"
#include "../kernels/dots_jobs.h"

static_assert((int)SUM_LANES == (int)PARTIAL_SUMS, "the kernels have the plan's lanes");

struct tile {
    const char *kernel;
    uint32_t rows, cols, threads, stage_floats, stages;
    double shared_cycles, lone_cycles; /* of a step; see product.c */
};

#define SHAPE(name, own_rows, own_cols, down, across, depth, stages, blocks, lanes)                \
    "dots_" #name, (own_rows) * (down), (own_cols) * (across),                                     \
        (down) * (across)*SUM_LANES / (lanes),                                                     \
        ((own_rows) * (down) + (own_cols) * (across)) * DOTS_LINE(depth), stages

static const struct tile tiles[] = {{DOTS_4X4(SHAPE), 12, 13},
                                    {DOTS_8X1(SHAPE), 12, 16},
                                    {DOTS_8X8(SHAPE), 44, 50},
                                    {DOTS_32X32(SHAPE), 190, 230}};

static const struct tile *choose_tile(const struct recorder *recorder, size_t rows, size_t cols,
                                      size_t batch)
{
    const struct tile *best = NULL;
    double best_cycles = 0.0;

    for (const struct tile *tile = tiles; tile < tiles + sizeof tiles / sizeof *tiles; tile++) {
        const size_t blocks = div_ceil(rows, tile->rows) * div_ceil(cols, tile->cols) * batch;
        const double shared =
            (double)div_ceil(blocks, recorder_device(recorder)->processors) * tile->shared_cycles;
        const double cycles = shared > tile->lone_cycles ? shared : tile->lone_cycles;

        if (best == NULL || cycles < best_cycles) {
            best = tile;
            best_cycles = cycles;
        }
    }
    return best;
}

/* Without any weights.  An image that is summed as one row is treated as one. */
static struct dots_job job_of(const struct gpu_pass *pass)
{
    const struct node *node = pass->node;
    const uint32_t rows =
        node->layer.kind == NN_CONV ? (uint32_t)conv_sum_rows(node, pass->pool) : 1;
    const uint32_t samples[2] = {pass->columns.leaf, pass->columns.last_leaf};
    struct dots_job job = {.units = node->layer.units,
                           .has_bias = !node->layer.no_bias,
                           .out = {rows, node->out.height * node->out.width / rows},
                           .taps = {divisor_of(1), divisor_of(1)},
                           .columns = pass->columns};

    for (int k = 0; k < 2; k++) {
        job.samples[k] = divisor_of(samples[k]);
        job.row_steps[k] = divisor_of(div_ceil((size_t)job.out[1] * samples[k], SUM_LANES));
    }
    return job;
}

/* The gradients begin at `offset` of the vector. */
static void launch(const struct gpu_pass *pass, struct dots_job job, uint32_t groups, size_t offset)
{
    const uint32_t leaves = pass->columns.leaves, cols = job.weights + job.has_bias;
    const struct tile *tile = choose_tile(pass->recorder, job.units, cols, (size_t)leaves * groups);
    const size_t floats = (size_t)pass->node->layer.units * cols;
    const size_t row_tiles = div_ceil(job.units, tile->rows);
    const struct region parts = gpu_leaf_parts(pass, offset, floats);
    const uint32_t stages =
        driver_stages(recorder_device(pass->recorder), tile->stages, tile->stage_floats);
    const struct grid grid = {{row_tiles * div_ceil(cols, tile->cols), leaves, groups},
                              tile->threads,
                              stages * tile->stage_floats};

    job.stages = stages;
    job.row_tiles = divisor_of(row_tiles);
    job.dy = recorder_reads(pass->recorder, pass->dy);
    job.parts = recorder_writes(pass->recorder, parts);
    job.bias_offset = pass->node->layer.units * job.weights;
    job.part_floats = (uint32_t)floats;
    recorder_launch(pass->recorder, tile->kernel, grid, &job, sizeof job);
    gpu_add_parts(pass, parts, leaves, offset);
}

void dots_weights_and_bias(const struct gpu_pass *pass)
{
    const struct node *node = pass->node;
    const struct nn_layer *l = &node->layer;
    struct dots_job job = job_of(pass);
    const bool is_one_row = job.out[0] != node->out.height;

    job.units /= l->groups;
    job.weights = (uint32_t)node_fan_in(node);
    job.channels = node->in.channels / l->groups;
    job.in[0] = is_one_row ? job.out[0] : node->in.height;
    job.in[1] = is_one_row ? job.out[1] : node->in.width;
    for (int k = 0; k < 2; k++) {
        job.stride[k] = l->stride[k];
        job.pad[k] = l->pad[k];
        job.taps[k] = divisor_of(l->kernel[k]);
    }
    job.x = recorder_reads(pass->recorder, pass->x[0]);
    launch(pass, job, l->groups, node->at.weight);
}

void dots_bias(const struct gpu_pass *pass)
{
    if (!pass->node->layer.no_bias)
        launch(pass, job_of(pass), 1, pass->node->at.bias);
}
