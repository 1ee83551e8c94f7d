/* SPDX-License-Identifier: MIT */
#include "product.h"

#include "../../base/sizes.h"

#include <stdio.h>

struct tile {
    const char *name;
    uint32_t rows, cols, threads, depth, stages;
    /* What one term takes, in cycles of a multiprocessor: for each of the blocks that share it, and
     * for a block that has it alone. */
    double shared_cycles, lone_cycles;
};

#define SHAPE(name, own_rows, own_cols, down, across, depth, stages, blocks)                       \
#name, (own_rows) * (down), (own_cols) * (across), (down) * (across), depth, stages

static const struct tile tiles[] = {{PRODUCT_8X32(SHAPE), 6, 9},
                                    {PRODUCT_8X128(SHAPE), 15, 18},
                                    {PRODUCT_32X32(SHAPE), 14, 16},
                                    {PRODUCT_64X64(SHAPE), 42, 48},
                                    {PRODUCT_64X128(SHAPE), 77, 90}};

enum {
    TILES = sizeof tiles / sizeof *tiles,
    BLOCK_TERMS = 24, /* starting and ending a block takes as long as so many terms */
    /* Adding up parts takes a launch, and reads so many floats in a cycle of a multiprocessor. */
    PARTS_CYCLES = 4000,
    PARTS_FLOATS_A_CYCLE = 2,
    FILLING_OUTPUTS = 32768 /* for each multiprocessor: more need not be split to fill it */
};

struct choice {
    const struct tile *tile;
    double cycles;
};

static struct choice choose_tile(const struct recorder *recorder, const struct product_job *job,
                                 uint64_t batch, uint64_t terms)
{
    struct choice best = {NULL, 0.0};

    for (const struct tile *tile = tiles; tile < tiles + TILES; tile++) {
        const size_t blocks =
            div_ceil(job->rows, tile->rows) * div_ceil(job->cols, tile->cols) * batch;
        const double shared =
            (double)div_ceil(blocks, recorder_device(recorder)->processors) * tile->shared_cycles;
        const double cycles = (shared > tile->lone_cycles ? shared : tile->lone_cycles) *
                              (double)(terms + BLOCK_TERMS);

        if (best.tile == NULL || cycles < best.cycles)
            best = (struct choice){tile, cycles};
    }
    return best;
}

static uint64_t terms_of_part(const struct product_job *job, uint32_t part_leaves)
{
    return (uint64_t)size_min(part_leaves, job->columns.leaves) * job->columns.leaf;
}

void product_launch(struct recorder *recorder, enum product_kind kind, struct product_job job,
                    uint64_t batch)
{
    static const char *const kinds[] = {[PRODUCT_PLAIN] = "plain",
                                        [PRODUCT_TRANSPOSED] = "transposed",
                                        [PRODUCT_WINDOW] = "window",
                                        [PRODUCT_LEAVES] = "leaves"};
    const bool has_leaves = kind == PRODUCT_LEAVES;
    const uint64_t depth = has_leaves ? batch * job.parts.by : batch;
    const uint64_t terms = has_leaves ? terms_of_part(&job, job.part_leaves) : job.terms;
    const struct tile *tile = choose_tile(recorder, &job, depth, terms).tile;
    const uint32_t a_line = tile->depth + (kind == PRODUCT_TRANSPOSED ? 0 : PRODUCT_SKEW);
    const uint32_t x_line = tile->depth + (has_leaves ? PRODUCT_SKEW : 0);
    const uint32_t stage_floats = tile->rows * a_line + tile->cols * x_line;
    const uint32_t stages = driver_stages(recorder_device(recorder), tile->stages, stage_floats);
    const size_t row_tiles = div_ceil(job.rows, tile->rows);
    const struct grid grid = {{row_tiles * div_ceil(job.cols, tile->cols), 1, depth},
                              tile->threads,
                              stages * stage_floats};
    char name[KERNEL_NAME_MAX];

    job.stages = stages;
    job.row_tiles = divisor_of(row_tiles);
    snprintf(name, sizeof name, "%s_%s", kinds[kind], tile->name);
    recorder_launch(recorder, name, grid, &job, sizeof job);
}

uint32_t product_part_leaves(const struct recorder *recorder, const struct product_job *job)
{
    const double outputs = (double)job->rows * job->cols / recorder_device(recorder)->processors;
    const uint32_t parts_max = product_parts_max(recorder, job);
    uint32_t best = 0;
    double best_cycles = 0.0;

    for (uint32_t leaves = PRODUCT_PART_LEAVES_MAX; leaves >= 1; leaves /= 2) {
        const size_t parts = div_ceil(job->columns.leaves, leaves);
        double cycles = choose_tile(recorder, job, parts, terms_of_part(job, leaves)).cycles;

        if (parts > 1)
            cycles += PARTS_CYCLES + (double)(2 * parts) * outputs / PARTS_FLOATS_A_CYCLE;
        if (best == 0 || (parts <= parts_max && cycles < best_cycles)) {
            best = leaves;
            best_cycles = cycles;
        }
    }
    return best;
}

uint32_t product_parts_max(const struct recorder *recorder, const struct product_job *job)
{
    const size_t leaves = job->columns.leaves;
    const size_t filling = div_ceil((size_t)FILLING_OUTPUTS * recorder_device(recorder)->processors,
                                    (size_t)job->rows * job->cols);

    return (uint32_t)size_max(size_min(filling, leaves), div_ceil(leaves, PRODUCT_PART_LEAVES_MAX));
}
