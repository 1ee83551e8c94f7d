/* SPDX-License-Identifier: MIT */
/*
 * Runs programs: fills a slot with a frame and with samples, adds the run to the device's queue,
 * and reads its results later.  The next run is already in the queue by then, so the device does
 * not wait for the host.
 */
#include "runs.h"

#include "../base/fail.h"
#include "../base/sizes.h"
#include "../dataset/augment.h"
#include "../model/optim.h"
#include "../model/orders.h"
#include "kernels/update_jobs.h"
#include "weights_hash.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

/* Samples are preloaded in pieces, of which both slots' fit the processor's L2 cache. */
enum { PRELOAD_PIECE_FLOATS = 64 << 10 };

struct run {
    struct nn_executor *executor;
    size_t slot;
    const struct cached_program *program;
    uint64_t given_at;   /* of the first row of given samples */
    size_t given_rows;   /* that are staged */
    size_t first, count; /* the caller's steps or samples */
};

/* ---------- one run ---------- */

/* The host's copy of one of the frame's regions. */
static void *in_frame(const struct run *run, struct region region)
{
    return run->executor->slots[run->slot].frame + (region.at - run->program->frame.records.at);
}

static struct region frame_from(struct region first, uint64_t end)
{
    return (struct region){first.at, end - first.at};
}

static struct region first_half(const struct frame *frame)
{
    return frame_from(frame->records, frame->scores.at);
}

static void begin_rows(struct nn_executor *executor, struct staged_rows *rows)
{
    rows->kept = (struct region){0, 0};
    rows->streamed = (struct region){executor->streamed.at, 0};
}

static int begin_run(struct run *run, const struct program_shape *shape)
{
    struct nn_executor *executor = run->executor;
    struct slot *slot = &executor->slots[run->slot];

    run->program = executor_program(executor, shape);
    if (run->program == NULL)
        return executor->status;
    memset(slot->frame, 0, first_half(&run->program->frame).count * sizeof *slot->frame);
    begin_rows(executor, &slot->rows);
    return 0;
}

static int submit_run(const struct run *run, bool wants_outputs)
{
    struct nn_executor *executor = run->executor;
    const struct frame *frame = &run->program->frame;
    struct slot *slot = &executor->slots[run->slot];

    assert(slot->rows.streamed.count <= executor->streamed.count);
    executor_upload(executor, slot->rows.kept, slot->rows.floats);
    executor_upload(executor, slot->rows.streamed, slot->rows.floats + slot->rows.kept.count);
    if (executor_upload(executor, first_half(frame), slot->frame) < 0)
        return executor->status;
    executor_check(executor, executor->device->driver->play(executor->device, run->program->graph));
    if (run->program->shape.kind != PROGRAM_INFER) {
        executor_download(executor, in_frame(run, frame->failed),
                          frame_from(frame->failed, frame->end));
    }
    if (wants_outputs)
        executor_download(executor, slot->outputs, frame->outputs);
    return executor_mark(executor, run->slot);
}

/* Counted over all steps of the run. */
static size_t column_of(const struct run *run, size_t step, size_t sample)
{
    const struct columns *columns = &run->program->frame.columns;
    const uint32_t leaf = (uint32_t)sample / columns->leaf;

    return step * columns->count + (size_t)leaf * (columns->pitch.by - columns->leaf) + sample;
}

static struct sample_source *source_at(const struct run *run, size_t column)
{
    return (struct sample_source *)in_frame(run, run->program->frame.sources) + column;
}

static uint64_t *id_at(const struct run *run, size_t column)
{
    return (uint64_t *)in_frame(run, run->program->frame.ids) + column;
}

static int fail_for_sample(struct nn_executor *executor, uint64_t id)
{
    return executor_check(executor, nn_fail(&executor->error, NN_EDEVICE, NULL,
                                            "sample %llu is missing, or has changed in its file",
                                            (unsigned long long)id));
}

/* Sets the sources of `count` columns from their ids. */
static int set_stored(const struct run *run, size_t column, size_t count, struct row_store *store)
{
    struct staged_rows *rows = &run->executor->slots[run->slot].rows;
    const uint64_t *ids = id_at(run, column);
    const size_t found = row_store_find(store, rows, ids, count, source_at(run, column));

    return found == count ? 0 : fail_for_sample(run->executor, ids[found]);
}

static void fill_given_row(float *row, const struct run *run, const struct given_samples *given,
                           size_t idx)
{
    const size_t inputs = run->executor->config.model->inputs;
    const uint32_t label = given->labels == NULL ? 0 : given->labels[idx];

    memcpy(row, given->values + idx * inputs, inputs * sizeof *row);
    memcpy(row + inputs, &label, sizeof label);
    for (uint32_t i = 0; i < run->program->shape.targets; i++)
        row[inputs + i] = i == label ? 1.0f : 0.0f;
}

/* The samples of a step are set in their order, from sample `first` of the given ones on. */
static void set_given(struct run *run, size_t step, const struct given_samples *given, size_t first,
                      size_t count)
{
    struct nn_executor *executor = run->executor;
    const size_t floats = executor->config.model->inputs + size_max(run->program->shape.targets, 1);

    for (size_t sample = 0; sample < count; sample++) {
        const size_t row = sample % given->count, idx = (first + sample) % given->count;
        const size_t column = column_of(run, step, sample);

        if (row == run->given_rows) {
            uint64_t at;

            fill_given_row(staged_rows_stream(&executor->slots[run->slot].rows, floats, &at), run,
                           given, idx);
            run->given_at = at - run->given_rows++ * floats;
        }
        *id_at(run, column) = idx;
        *source_at(run, column) =
            (struct sample_source){.row = run->given_at + row * floats, .kind = ROW_NORMALIZED};
    }
}

/* The results of a leaf whose scores may come in several runs. */
struct tally {
    struct nn_result result;
    double losses[SUBTOTAL_SAMPLES];
};

static void tally_add(struct tally *tally, const struct run *run, size_t column)
{
    const struct gpu_score *score =
        (const struct gpu_score *)in_frame(run, run->program->frame.scores) + column;
    struct nn_result *result = &tally->result;

    tally->losses[result->count++ % SUBTOTAL_SAMPLES] = score->loss;
    result->correct += score->is_correct;
    if (result->count % SUBTOTAL_SAMPLES == 0)
        result->loss = add_losses(result->loss, tally->losses, SUBTOTAL_SAMPLES);
}

/* Also starts the next leaf. */
static struct nn_result tally_finish(struct tally *tally)
{
    struct nn_result result = tally->result;

    result.loss = add_losses(result.loss, tally->losses, result.count % SUBTOTAL_SAMPLES);
    result.finite = isfinite(result.loss);
    tally->result = (struct nn_result){.count = 0};
    return result;
}

/* ---------- one run after another ---------- */

/* Steps or samples that take several runs. */
struct sequence {
    size_t count;
    int (*start)(struct run *run, void *work);       /* from run->first on; it sets run->count */
    bool (*read)(const struct run *run, void *work); /* or NULL.  false: later runs are useless */
    void *work;
};

static int run_sequence(struct nn_executor *executor, const struct sequence *sequence)
{
    struct run runs[SLOTS] = {{.count = 0}};
    size_t started = 0;
    bool continues = true;

    for (size_t turn = 0, idle = 0; idle < SLOTS; turn++) {
        struct run *run = &runs[turn % SLOTS];

        if (run->count > 0 && executor_wait(executor, run->slot) < 0)
            break;
        if (run->count > 0 && continues && sequence->read != NULL)
            continues = sequence->read(run, sequence->work);
        *run = (struct run){.executor = executor, .slot = turn % SLOTS, .first = started};
        if (started == sequence->count || !continues)
            idle++;
        else if (sequence->start(run, sequence->work) < 0)
            break;
        started += run->count;
    }
    return executor->status;
}

/* ---------- training ---------- */

static int start_preload(struct run *run, void *work)
{
    struct nn_executor *executor = run->executor;
    struct row_store *store = work;
    struct staged_rows *rows = &executor->slots[run->slot].rows;
    const size_t piece = size_min(rows->capacity, PRELOAD_PIECE_FLOATS) / store->row_floats;

    run->count = size_min(size_max(piece, 1), nn_dataset_count(store->data) - run->first);
    begin_rows(executor, rows);
    for (uint64_t id = run->first; id < run->first + run->count; id++) {
        struct sample_source source;

        if (row_store_find(store, rows, &id, 1, &source) == 0)
            return fail_for_sample(executor, id);
    }
    executor_upload(executor, rows->kept, rows->floats);
    return executor_mark(executor, run->slot);
}

int nn_executor_preload(struct nn_executor *executor)
{
    struct row_store *store = &executor->train;

    if (!row_store_wants_all(store))
        return executor->status;
    if (executor_check(executor, driver_check(executor->device)) < 0)
        return executor->status;
    return run_sequence(
        executor, &(struct sequence){nn_dataset_count(store->data), start_preload, NULL, store});
}

static struct program_shape shape_of_share(const struct nn_executor *executor,
                                           const struct nn_share *share)
{
    assert(share->count >= 1);
    assert(share->count <= executor->config.batch_max);
    return (struct program_shape){.kind = PROGRAM_GRADIENT,
                                  .samples = share->count,
                                  .leaf = executor->config.leaf,
                                  .steps = 1,
                                  .targets = executor_targets(executor->config.train)};
}

static struct step_record *record_at(const struct run *run, size_t step)
{
    return (struct step_record *)in_frame(run, run->program->frame.records) + step;
}

/* A shift beyond the image's size leaves nothing of it, however large it is. */
static int32_t bounded_shift(int64_t shift, uint32_t size)
{
    return (int32_t)(llabs(shift) > size ? size : shift);
}

static void set_augmentation(const struct run *run, size_t column, uint32_t epoch)
{
    const struct nn_augment *augment = &run->executor->config.augment;
    const struct augmentation change = augmentation_of(augment, epoch, *id_at(run, column));
    struct sample_source *source = source_at(run, column);

    source->flips = change.flips;
    source->down = bounded_shift(change.down, augment->height);
    source->right = bounded_shift(change.right, augment->width);
}

static int set_share(struct run *run, size_t step, const struct nn_share *share,
                     const struct given_samples *given)
{
    struct nn_executor *executor = run->executor;
    const struct columns *columns = &run->program->frame.columns;
    const size_t adjacent = columns->pitch.by == columns->leaf ? share->count : columns->leaf;

    record_at(run, step)->header = (struct step_header){.step = share->step, .epoch = share->epoch};
    if (given != NULL)
        set_given(run, step, given, 0, share->count);
    /* A synthetic share keeps its empty columns, which take a device as long as any samples. */
    if (given != NULL || share->is_synthetic)
        return 0;
    for (size_t first = 0; first < share->count; first += adjacent) {
        const size_t column = column_of(run, step, first);
        const size_t count = size_min(share->count - first, adjacent);

        order_samples(&executor->order, share->epoch, share->position + first, count,
                      id_at(run, column));
        if (set_stored(run, column, count, &executor->train) < 0)
            return executor->status;
        for (size_t i = 0; executor->config.augment.channels > 0 && i < count; i++)
            set_augmentation(run, column + i, share->epoch);
    }
    return 0;
}

/* Returns whether all losses are finite. */
static bool read_leaves(const struct run *run, size_t step, struct nn_result *results)
{
    const struct columns *columns = &run->program->frame.columns;
    struct tally tally = {.result = {.count = 0}};
    bool is_finite = true;

    for (size_t leaf = 0; leaf < columns->leaves; leaf++) {
        const size_t first = column_of(run, step, leaf * columns->leaf);
        const size_t count = leaf + 1 == columns->leaves ? columns->last_leaf : columns->leaf;

        for (size_t column = first; column < first + count; column++)
            tally_add(&tally, run, column);
        results[leaf] = tally_finish(&tally);
        results[leaf].bad_layer = -1;
        is_finite &= results[leaf].finite;
    }
    return is_finite;
}

int run_gradient(struct nn_executor *executor, const struct nn_share *share,
                 const struct given_samples *given, float *grad, struct nn_result *results)
{
    const struct program_shape shape = shape_of_share(executor, share);
    const size_t parameters = executor->config.model->parameters;
    struct run run = {.executor = executor};

    /* The gradient is queued behind the run, which by then has read the slot's rows. */
    if (begin_run(&run, &shape) < 0 || set_share(&run, 0, share, given) < 0 ||
        submit_run(&run, false) < 0 ||
        executor_fetch(executor, grad, region_part(executor->resident.gradients, 0, parameters)) <
            0)
        return executor->status;
    read_leaves(&run, 0, results);
    results[0].finite &= nn_all_finite(grad, parameters);
    return 0;
}

int nn_executor_gradient(struct nn_executor *executor, const struct nn_share *share, float *grad,
                         struct nn_result *results)
{
    return run_gradient(executor, share, NULL, grad, results);
}

/* A program for the first of these steps that are alike.  There are programs only for powers of
 * two, so that they stay few. */
static struct program_shape shape_of_steps(const struct nn_executor *executor,
                                           const struct nn_step *steps, size_t count)
{
    struct program_shape shape = shape_of_share(executor, &steps->share);

    assert(nn_optim_vectors(&steps->optim) <= executor->config.vectors);
    shape.kind = PROGRAM_TRAIN;
    shape.optimizer = steps->optim.kind;
    shape.clips = steps->optim.clip > 0.0;
    shape.hashes = steps->hash != NULL;
    for (size_t alike = 2; alike <= size_min(count, executor->steps_max); alike++) {
        if (steps[alike - 1].share.count != shape.samples)
            break;
        if (alike == 2 * (size_t)shape.steps)
            shape.steps *= 2;
    }
    return shape;
}

struct training {
    const struct nn_step *steps;
    size_t count;
    const struct given_samples *given;
    size_t finite; /* steps so far */
};

static int start_steps(struct run *run, void *work)
{
    const struct training *training = work;
    const struct nn_step *steps = training->steps + run->first;
    const struct program_shape shape =
        shape_of_steps(run->executor, steps, training->count - run->first);

    if (begin_run(run, &shape) < 0)
        return run->executor->status;
    run->count = shape.steps;
    for (size_t i = 0; i < run->count; i++) {
        const struct nn_step *step = &steps[i];
        const struct step_factors factors =
            step_factors(&step->optim, step->number, step->share.count, 1.0);

        assert(step->optim.kind == steps->optim.kind);
        assert((step->optim.clip > 0.0) == shape.clips);
        *record_at(run, i) = (struct step_record){.trained = factors.trained,
                                                  .moving = factors.moving,
                                                  .clip = step->optim.clip,
                                                  .samples = step->share.count};
        if (set_share(run, i, &step->share, training->given) < 0)
            return run->executor->status;
    }
    return submit_run(run, false);
}

static bool read_steps(const struct run *run, void *work)
{
    struct training *training = work;
    const struct nn_step *steps = training->steps + run->first;
    const struct nn_executor *executor = run->executor;
    const struct frame *frame = &run->program->frame;
    const float *failed = in_frame(run, frame->failed);

    for (size_t i = 0; i < run->count; i++, training->finite++) {
        if (!read_leaves(run, i, steps[i].results) || failed[i] != 0.0f)
            return false;
        if (steps[i].hash != NULL) {
            const struct hash_result *results = in_frame(run, frame->hashes);

            *steps[i].hash = weights_hash_finish(&executor->hash_constants, &results[i],
                                                 executor->config.model->parameters);
        }
    }
    return true;
}

int run_steps(struct nn_executor *executor, const struct nn_step *steps, size_t count,
              const struct given_samples *given, size_t *finite)
{
    struct training training = {.steps = steps, .count = count, .given = given};
    const int err =
        run_sequence(executor, &(struct sequence){count, start_steps, read_steps, &training});

    *finite = training.finite;
    return err;
}

int nn_executor_train(struct nn_executor *executor, const struct nn_step *steps, size_t count,
                      size_t *finite)
{
    return run_steps(executor, steps, count, NULL, finite);
}

/* ---------- evaluation and inference ---------- */

/* Outside training a sample's outputs do not depend on the others, unless it is a leaf by itself.
 * So a run takes any samples, whatever the leaves. */
struct forward {
    const struct given_samples *given; /* NULL: it evaluates the test samples from `first` on */
    uint64_t first, count;
    uint64_t lone; /* the samples from this one on are leaves by themselves */
    float *outputs;
    struct nn_result *results;
    struct tally tally;
};

static int start_forward(struct run *run, void *work)
{
    const struct forward *f = work;
    struct nn_executor *executor = run->executor;
    const bool is_lone = run->first >= f->lone;
    struct program_shape shape = {.kind = f->given ? PROGRAM_INFER : PROGRAM_EVALUATE,
                                  .samples = is_lone ? 1 : 4,
                                  .steps = 1,
                                  .targets =
                                      f->given ? 0 : executor_targets(executor->config.test)};

    run->count = is_lone ? 1 : size_min(f->lone - run->first, executor->forward_max);
    while (shape.samples < run->count)
        shape.samples *= 2;
    shape.leaf = shape.samples;
    if (begin_run(run, &shape) < 0)
        return executor->status;
    if (f->given != NULL) {
        set_given(run, 0, f->given, run->first, run->count);
    } else {
        for (size_t i = 0; i < run->count; i++)
            *id_at(run, i) = f->first + run->first + i;
        if (set_stored(run, 0, run->count, &executor->test) < 0)
            return executor->status;
    }
    return submit_run(run, f->outputs != NULL);
}

static bool read_forward(const struct run *run, void *work)
{
    struct forward *f = work;
    const struct nn_executor_config *config = &run->executor->config;
    const size_t outputs = config->model->outputs, columns = run->program->frame.columns.count;
    const float *from = run->executor->slots[run->slot].outputs;

    for (size_t i = 0; i < run->count; i++) {
        const size_t sample = run->first + i;

        for (size_t j = 0; f->outputs != NULL && j < outputs; j++)
            f->outputs[sample * outputs + j] = from[j * columns + i];
        if (f->results == NULL)
            continue;
        tally_add(&f->tally, run, i);
        if (f->tally.result.count == config->test_leaf || sample + 1 == f->count)
            f->results[sample / config->test_leaf] = tally_finish(&f->tally);
    }
    return true;
}

static int run_forward(struct nn_executor *executor, struct forward *f, float *outputs)
{
    f->outputs = outputs;
    return run_sequence(executor, &(struct sequence){f->count, start_forward, read_forward, f});
}

int nn_executor_evaluate(struct nn_executor *executor, uint64_t first, uint64_t count,
                         struct nn_result *results, float *outputs)
{
    const uint32_t leaf = executor->config.test_leaf;
    struct forward f = {.first = first, .count = count, .lone = count, .results = results};

    assert(leaf >= 1);
    if (dense_sums_in_lanes(leaf))
        f.lone = 0;
    else if (dense_sums_in_lanes(count % leaf))
        f.lone = count - 1;
    return run_forward(executor, &f, outputs);
}

int run_inference(struct nn_executor *executor, const struct given_samples *given, size_t count,
                  float *outputs)
{
    struct forward f = {.given = given, .count = count, .lone = count};

    return run_forward(executor, &f, outputs);
}

int nn_executor_infer(struct nn_executor *executor, const float *samples, size_t count,
                      float *outputs)
{
    return run_inference(executor, &(struct given_samples){.values = samples, .count = count},
                         count, outputs);
}
