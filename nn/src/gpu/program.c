/* SPDX-License-Identifier: MIT */
#include "program.h"

#include "../base/sizes.h"
#include "../dataset/augment.h"
#include "../model/optim.h"
#include "kernels/gather_jobs.h"
#include "kernels/update_jobs.h"
#include "weights_hash.h"

#define FLOATS_OF(type) (sizeof(type) / sizeof(float))

static_assert((int)SERIAL_SUMS == (int)CLIP_SUMS, "the kernel has the serial sum");

enum { FIRST_PLACE = 64 };

static uint32_t count_stretches(const struct nn_model *model)
{
    struct stretch stretch;
    uint32_t count = 0;

    for (uint32_t idx = 0; next_stretch(model, &idx, &stretch);)
        count++;
    return count;
}

struct resident resident_of(const struct nn_executor_config *config, uint32_t pass_leaves,
                            const struct nn_device *device)
{
    const struct nn_model *model = config->model;
    const bool has_vector[] = {[NN_WEIGHTS] = true,
                               [NN_FIRST_STATE] = config->vectors >= 1,
                               [NN_SECOND_STATE] = config->vectors >= 2};
    struct resident r = {.end = FIRST_PLACE, .pass_leaves = pass_leaves, .device = device};
    uint64_t gradients = 0;

    for (int vector = NN_WEIGHTS; vector <= NN_SECOND_STATE; vector++)
        r.vectors[vector] = region_take(&r.end, has_vector[vector] ? model->parameters : 0);
    if (config->batch_max > 0) {
        while ((uint64_t)config->leaf * pass_leaves << gradients++ < config->batch_max)
            continue;
    }
    region_take(&r.gradient_stride, model->parameters);
    r.gradients = region_take(&r.end, gradients * r.gradient_stride);
    r.constants = region_take(&r.end, model->frozen + model->weighted_classes);
    r.stretches = region_take(&r.end, count_stretches(model));
    r.hash_constants = region_take(&r.end, FLOATS_OF(struct hash_constants));
    return r;
}

struct builder {
    const struct nn_executor_config *config;
    const struct resident *resident;
    const struct program_shape *shape;
    struct recorder *recorder;
    struct frame frame;
    struct stages *stages;
    struct weights_hash hash;
    struct region squares;

    /* Passes use them in turn, so that the next samples are gathered during a pass. */
    struct region x[2], answers[2];
    uint32_t passes;
};

static bool trains(const struct program_shape *shape)
{
    return shape->kind == PROGRAM_GRADIENT || shape->kind == PROGRAM_TRAIN;
}

static uint32_t answers_of(const struct program_shape *shape)
{
    return shape->kind == PROGRAM_INFER ? 0 : (uint32_t)size_max(shape->targets, 1);
}

static void take_frame(struct builder *b)
{
    const struct program_shape *shape = b->shape;
    const uint64_t leaves = div_ceil(shape->samples, shape->leaf), steps = shape->steps;
    const struct columns columns =
        gpu_columns(leaves, shape->leaf, shape->samples - (leaves - 1) * shape->leaf);
    const uint64_t all = steps * columns.count;
    struct frame *f = &b->frame;

    f->columns = columns;
    f->records = recorder_take(b->recorder, steps * FLOATS_OF(struct step_record));
    f->ids = recorder_take(b->recorder, all * FLOATS_OF(uint64_t));
    f->sources = recorder_take(b->recorder, all * FLOATS_OF(struct sample_source));
    f->failed = recorder_take(b->recorder, steps);
    f->scores = recorder_take(b->recorder, all * FLOATS_OF(struct gpu_score));
    f->hashes = recorder_take(b->recorder, shape->hashes * steps * FLOATS_OF(struct hash_result));
    f->end = shape->hashes ? f->hashes.at + f->hashes.count : f->scores.at + f->scores.count;
}

/* Some leaves of a step. */
struct subtree {
    uint32_t step, first, count;
};

static struct columns columns_of(const struct builder *b, struct subtree tree)
{
    const struct columns all = b->frame.columns;

    return gpu_columns(tree.count, all.leaf,
                       tree.first + tree.count == all.leaves ? all.last_leaf : all.leaf);
}

static uint32_t leaves_at_once(const struct builder *b)
{
    const uint32_t leaves = b->frame.columns.leaves;

    return trains(b->shape) ? (uint32_t)size_min(b->resident->pass_leaves, leaves) : leaves;
}

static int take_memory(struct builder *b)
{
    const struct nn_model *model = b->config->model;

    take_frame(b);
    const struct columns largest = columns_of(b, (struct subtree){.count = leaves_at_once(b)});
    const bool has_more = b->shape->steps > 1 || largest.leaves < b->frame.columns.leaves;

    for (int k = 0; k <= has_more; k++) {
        b->x[k] = recorder_take(b->recorder, (uint64_t)model->inputs * largest.count);
        b->answers[k] = recorder_take(b->recorder, (uint64_t)answers_of(b->shape) * largest.count);
    }
    b->hash = (struct weights_hash){
        .weights = b->resident->vectors[NN_WEIGHTS],
        .constants = b->resident->hash_constants,
        .sums = recorder_take(b->recorder, weights_hash_floats(model->parameters) *
                                               b->shape->hashes * b->shape->steps),
        .results = b->frame.hashes,
        .steps = b->shape->steps};
    b->squares =
        recorder_take(b->recorder, b->shape->clips * SQUARE_BLOCKS_MAX * FLOATS_OF(double));
    b->stages = stages_open(b->recorder, model, largest, trains(b->shape));
    return b->stages == NULL ? NN_ENOMEM : 0;
}

/* The items of a subtree in one of the frame's arrays of columns. */
static struct region items_of(const struct builder *b, struct region array, struct subtree tree)
{
    const struct columns all = b->frame.columns;
    const uint64_t floats = array.count / b->shape->steps / all.count;
    const uint64_t first = (uint64_t)tree.step * all.count + (uint64_t)tree.first * all.pitch.by;

    return region_part(array, first * floats, columns_of(b, tree).count * floats);
}

static struct region record_of(const struct builder *b, uint32_t step)
{
    return region_part(b->frame.records, step * FLOATS_OF(struct step_record),
                       FLOATS_OF(struct step_record));
}

static void record_gather(const struct builder *b, struct subtree tree, const struct pass *pass,
                          struct region answers)
{
    const struct nn_executor_config *config = b->config;
    const size_t column_tiles = div_ceil(pass->columns.count, GATHER_COLUMNS);
    const struct gather_job job = {
        .scale = config->normalize.scale,
        .mean = config->normalize.mean,
        .deviation = config->normalize.deviation,
        .sources = recorder_reads(b->recorder, items_of(b, b->frame.sources, tree)),
        .x = recorder_writes(b->recorder, pass->x),
        .answers = recorder_writes(b->recorder, answers),
        .columns = pass->columns.count,
        .inputs = (uint32_t)config->model->inputs,
        .answer_count = answers_of(b->shape),
        .column_tiles = divisor_of(column_tiles),
        .height = divisor_of(size_max(config->augment.height, 1)),
        .width = divisor_of(size_max(config->augment.width, 1)),
        .blank = augmentation_blank(&config->normalize)};
    const size_t value_tiles = div_ceil(job.inputs + job.answer_count, GATHER_VALUES);

    recorder_launch(b->recorder, "gather",
                    (struct grid){{column_tiles * value_tiles}, GATHER_THREADS, GATHER_SHARED},
                    &job, sizeof job);
}

static void record_pass(struct builder *b, struct subtree tree, struct region gradient)
{
    const struct columns columns = columns_of(b, tree);
    const uint32_t turn = b->passes++ % 2;
    const struct region answers =
        region_part(b->answers[turn], 0, (uint64_t)answers_of(b->shape) * columns.count);
    struct pass pass = {
        .columns = columns,
        .weights = b->resident->vectors[NN_WEIGHTS],
        .constants = b->resident->constants,
        .x = region_part(b->x[turn], 0, (uint64_t)b->config->model->inputs * columns.count),
        .scores = items_of(b, b->frame.scores, tree),
        .header = region_part(record_of(b, tree.step), 0, FLOATS_OF(struct step_header)),
        .ids = items_of(b, b->frame.ids, tree),
        .seed = b->config->seed,
        .gradient = gradient};

    *(b->shape->targets > 0 ? &pass.targets : &pass.labels) = answers;
    record_gather(b, tree, &pass, answers);
    b->frame.outputs = stages_record(b->stages, &pass);
}

/* Leaves the sum in the gradient `level`, and uses those behind it. */
static void record_subtree(struct builder *b, struct subtree tree, uint64_t level)
{
    const struct resident *r = b->resident;
    const uint64_t first = level * r->gradient_stride;
    const struct region sum = region_part(r->gradients, first, b->config->model->parameters);
    uint32_t left = leaves_at_once(b);

    if (tree.count <= left) {
        record_pass(b, tree, sum);
        return;
    }
    while (2 * left < tree.count)
        left *= 2;
    record_subtree(b, (struct subtree){tree.step, tree.first, left}, level);
    record_subtree(b, (struct subtree){tree.step, tree.first + left, tree.count - left}, level + 1);
    gpu_add_vectors(b->recorder, region_part(r->gradients, first, 2 * r->gradient_stride), 2, sum);
}

/* Notes what every kernel of the update reads. */
static struct update_job update_job_of(const struct builder *b, uint32_t step)
{
    const struct resident *r = b->resident;
    const size_t count = b->config->model->parameters;

    return (struct update_job){
        /* Beyond its own terms, a thread's sum passes through two trees and one short loop. */
        .squares_error = squares_relative_error(b->config->model, SQUARE_BLOCKS_MAX),
        .count = (uint32_t)count,
        .kind = b->shape->optimizer,
        .gradient = recorder_reads(b->recorder, region_part(r->gradients, 0, count)),
        .record = recorder_reads(b->recorder, record_of(b, step)),
        .stretches = recorder_reads(b->recorder, r->stretches),
        .stretch_count = (uint32_t)r->stretches.count,
        .square_blocks = (uint32_t)size_min(div_ceil(count, UPDATE_FLOATS), SQUARE_BLOCKS_MAX)};
}

static void launch_update(const struct builder *b, const char *kernel, size_t blocks,
                          const struct update_job *job)
{
    const uint32_t shared = job->squares != 0 ? UPDATE_THREADS * FLOATS_OF(double) : 0;

    recorder_launch(b->recorder, kernel, (struct grid){{blocks}, UPDATE_THREADS, shared}, job,
                    sizeof *job);
}

static void record_clipping(const struct builder *b, uint32_t step)
{
    struct update_job job = update_job_of(b, step);

    job.squares = recorder_writes(b->recorder, b->squares);
    launch_update(b, "sum_squares", job.square_blocks, &job);
    job = update_job_of(b, step);
    job.squares = recorder_reads(b->recorder, b->squares);
    job.record = recorder_writes(b->recorder, record_of(b, step));
    launch_update(b, "clip_gradient", 1, &job);
}

static void record_update(const struct builder *b, uint32_t step)
{
    const struct resident *r = b->resident;

    if (b->shape->clips)
        record_clipping(b, step);
    struct update_job job = update_job_of(b, step);

    job.weights = recorder_writes(b->recorder, r->vectors[NN_WEIGHTS]);
    job.first = recorder_writes(b->recorder, r->vectors[NN_FIRST_STATE]);
    job.second = recorder_writes(b->recorder, r->vectors[NN_SECOND_STATE]);
    job.failed = recorder_writes(b->recorder, region_part(b->frame.failed, step, 1));
    launch_update(b, "update_weights", div_ceil(job.count, UPDATE_FLOATS), &job);
    if (b->shape->hashes)
        weights_hash_record_step(b->recorder, &b->hash, step);
}

int program_record(struct program *out, const struct nn_executor_config *config,
                   const struct resident *resident, const struct program_shape *shape)
{
    struct builder b = {.config = config,
                        .resident = resident,
                        .shape = shape,
                        .recorder = recorder_new(resident->end, resident->device)};

    out->recorder = b.recorder;
    if (b.recorder == NULL || take_memory(&b) < 0)
        return NN_ENOMEM;
    /* The ops compute with places of 32 bits, so they never see a pass that is too large. */
    int err = recorder_finish(b.recorder, &out->recording);

    for (uint32_t step = 0; err == 0 && step < shape->steps; step++) {
        record_subtree(&b, (struct subtree){step, 0, b.frame.columns.leaves}, 0);
        if (shape->kind == PROGRAM_TRAIN)
            record_update(&b, step);
    }
    if (err == 0 && shape->hashes)
        weights_hash_record_end(b.recorder, &b.hash);
    stages_free(b.stages);
    out->frame = b.frame;
    return err < 0 ? err : recorder_finish(b.recorder, &out->recording);
}
