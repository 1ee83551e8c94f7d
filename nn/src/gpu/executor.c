/* SPDX-License-Identifier: MIT */
/* Divides a device's memory for a model, and keeps its programs. */
#include "executor.h"

#include "../base/fail.h"
#include "../base/sizes.h"
#include "../model/optim.h"
#include "../model/orders.h"
#include "budget.h"
#include "kernels/parts_jobs.h"
#include "weights_hash.h"

#include <stdlib.h>
#include <string.h>

enum {
    /* A program is long enough to hide the time between two of them, and still quick to record. */
    STEPS_MAX = 32,
    PROGRAM_LAYERS_MAX = 192,
    STAGED_FLOATS = 4 << 20, /* of the samples of a program, unless one step has more */
    COPY_FLOATS = 1 << 20,   /* a slot moves at least so many at once */
    FORWARD_MIN = 4,
    FORWARD_MAX = NN_FORWARD_SAMPLES_MAX,
    FORWARD_FLOATS = 256 << 20, /* more is not taken for the sake of larger evaluations */
    /* Other programs keep this share of the memory, but at most so many floats. */
    RESERVE_SHARE = 8,
    RESERVE_FLOATS = 256 << 20
};

/* Floats that programs need. */
struct needs {
    uint64_t end;            /* on the device */
    uint64_t frame, outputs; /* in a slot */
    uint64_t rows;           /* in both */
};

uint32_t executor_targets(const struct nn_dataset *data)
{
    return data == NULL ? 0 : nn_dataset_targets(data);
}

int executor_check(struct nn_executor *executor, int err)
{
    if (err < 0 && executor->status == 0) {
        executor->status = err;
        if (executor->error.text[0] == '\0')
            executor->error = executor->device->error;
    }
    return executor->status;
}

/* Of a row of floats, which is as large as any other. */
static uint64_t float_row(const struct nn_executor *executor, const struct nn_dataset *data)
{
    return executor->config.model->inputs + size_max(executor_targets(data), 1);
}

/* Raises `needs` to those of a program, unless they then exceed `limit`. */
static bool try_program(const struct nn_executor *executor, const struct program_shape *shape,
                        uint64_t rows, uint64_t limit, struct needs *needs)
{
    struct program program;
    const int err = program_record(&program, &executor->config, &executor->resident, shape);

    recorder_free(program.recorder);
    if (err < 0)
        return false;
    const bool has_outputs = shape->kind != PROGRAM_TRAIN;
    const struct needs more = {
        .end = size_max(needs->end, program.recording.end),
        .frame = size_max(needs->frame, whole_lines(program.frame.end - program.frame.records.at)),
        .outputs = size_max(needs->outputs, has_outputs * whole_lines(program.frame.outputs.count)),
        .rows = size_max(needs->rows, whole_lines(rows))};

    if (more.end + more.rows > limit)
        return false;
    *needs = more;
    return true;
}

static uint32_t steps_at_once(const struct nn_executor *executor, uint32_t passes)
{
    const uint64_t layers = (uint64_t)executor->config.model->plan.count * passes;
    const uint64_t floats = executor->config.batch_max * executor->train.row_floats;
    uint32_t steps = STEPS_MAX;

    while (steps > 1 && (steps * layers > PROGRAM_LAYERS_MAX || steps * floats > STAGED_FLOATS))
        steps /= 2;
    return steps;
}

/* No program of training needs more than one with the largest batch, whole leaves, and all parts of
 * an update. */
static bool try_training(struct nn_executor *executor, uint32_t steps, uint64_t limit,
                         struct needs *needs)
{
    const struct nn_executor_config *config = &executor->config;
    const uint32_t leaf = (uint32_t)size_min(config->leaf, config->batch_max);
    const struct program_shape shape = {.kind = PROGRAM_TRAIN,
                                        .samples =
                                            (uint32_t)div_ceil(config->batch_max, leaf) * leaf,
                                        .leaf = leaf,
                                        .steps = steps,
                                        .targets = executor_targets(config->train),
                                        .clips = true,
                                        .hashes = true};
    const uint64_t rows = (uint64_t)steps * config->batch_max * executor->train.row_floats;

    executor->steps_max = steps;
    return try_program(executor, &shape, size_max(rows, leaf * float_row(executor, config->train)),
                       limit, needs);
}

static bool try_forward(struct nn_executor *executor, uint32_t samples, uint64_t limit,
                        struct needs *needs)
{
    const struct nn_dataset *test = executor->config.test;
    const struct program_shape shape = {.kind = PROGRAM_EVALUATE,
                                        .samples = samples,
                                        .leaf = samples,
                                        .steps = 1,
                                        .targets = executor_targets(test)};

    executor->forward_max = samples;
    return try_program(executor, &shape, samples * float_row(executor, test), limit, needs);
}

/* Takes as many leaves in a pass as fit beside the smallest evaluation. */
static bool fit_training(struct nn_executor *executor, uint64_t limit, struct needs *needs)
{
    const struct nn_executor_config *config = &executor->config;
    const size_t leaves = config->batch_max == 0 ? 1 : div_ceil(config->batch_max, config->leaf);
    uint32_t pass_leaves = 1;

    while (pass_leaves < size_min(leaves, PARTS_MAX))
        pass_leaves *= 2;
    for (; pass_leaves >= 1; pass_leaves /= 2) {
        const uint32_t steps = steps_at_once(executor, (uint32_t)div_ceil(leaves, pass_leaves));

        executor->resident = resident_of(config, pass_leaves, executor->device);
        *needs = (struct needs){.rows = 0};
        if (!try_forward(executor, FORWARD_MIN, limit, needs))
            continue;
        if (config->batch_max == 0 || try_training(executor, steps, limit, needs) ||
            (steps > 1 && try_training(executor, 1, limit, needs)))
            return true;
    }
    return false;
}

/* Takes as many samples in an evaluation as are useful and fit. */
static void fit_forward(struct nn_executor *executor, uint64_t limit, struct needs *needs)
{
    const struct nn_executor_config *config = &executor->config;
    const uint64_t roomy = size_min(size_max(needs->end, FORWARD_FLOATS) + needs->rows, limit);
    const uint64_t inferred = config->infer_max > 0 ? config->infer_max : FORWARD_MAX;
    const uint64_t unknown = config->batch_max > 0 ? 0 : inferred;
    const uint64_t wanted = config->test != NULL ? nn_dataset_count(config->test) : unknown;
    const uint64_t staged = float_row(executor, config->test) + config->model->outputs;

    for (uint32_t samples = FORWARD_MAX; samples > FORWARD_MIN; samples /= 2) {
        if (samples / 2 < wanted && samples * staged <= STAGED_FLOATS &&
            try_forward(executor, samples, roomy, needs))
            return;
    }
    executor->forward_max = FORWARD_MIN;
}

/* The programs may use `limit` floats.  Samples stay only within `sample_limit`.  NN_EINVAL: the
 * model does not fit.  NN_ENOMEM: it does, but the driver has refused needs->end floats. */
static int allocate(struct nn_executor *executor, uint64_t limit, uint64_t sample_limit,
                    struct needs *needs)
{
    struct nn_device *device = executor->device;

    if (!fit_training(executor, limit, needs))
        return NN_EINVAL;
    fit_forward(executor, limit, needs);
    uint64_t end = needs->end;

    executor->streamed = region_take(&end, needs->rows);
    if (row_store_reserve(&executor->test, &end, sample_limit) < 0 ||
        row_store_reserve(&executor->train, &end, sample_limit) < 0)
        return NN_EINVAL;
    budget_make_room(device, end * sizeof(float) + nn_device_report(device).spared_len);
    const int err = device->driver->allocate(device, end * sizeof(float), &executor->memory);

    needs->end = end;
    return err;
}

static unsigned long long mib_of(uint64_t floats)
{
    return div_ceil(floats * sizeof(float), 1 << 20);
}

/* Says why the model does not fit beside `reserve`, in floats that are `available`. */
static int refuse(struct nn_executor *executor, uint64_t available, uint64_t reserve)
{
    struct needs least = {.rows = 0};

    executor->resident = resident_of(&executor->config, 1, executor->device);
    if (!try_forward(executor, FORWARD_MIN, UINT64_MAX, &least) ||
        (executor->config.batch_max > 0 && !try_training(executor, 1, UINT64_MAX, &least))) {
        return nn_fail(&executor->error, NN_ENOMEM, NULL,
                       "this model is too large for any card: its state and one leaf may take at "
                       "most 16 GiB, and a convolution may have at most 65535 groups");
    }
    const uint64_t needed = least.end + least.rows;
    const unsigned long long free_mib = available * sizeof(float) >> 20; /* rounded down */

    if (needed + reserve <= available) {
        return nn_fail(&executor->error, NN_ENOMEM, NULL,
                       "it has %llu MiB free, but its driver does not allocate the %llu MiB that "
                       "this model needs, as can happen under ulimit -v",
                       free_mib, mib_of(needed));
    }
    return nn_fail(&executor->error, NN_ENOMEM, NULL,
                   "it has %llu MiB free, which is not enough for this model: that needs %llu MiB, "
                   "and %llu MiB are left for other programs",
                   free_mib, mib_of(needed), mib_of(reserve));
}

/* Free memory can shrink at any time, so a refusal is answered by asking for less. */
static int take_device_memory(struct nn_executor *executor, struct needs *needs)
{
    struct nn_device *device = executor->device;
    const uint64_t available =
        (device->driver->free_len(device) + budget_idle_len(device)) / sizeof(float);
    const uint64_t reserve =
        size_min(device->memory_len / sizeof(float) / RESERVE_SHARE, RESERVE_FLOATS);
    uint64_t limit =
        size_min(available - size_min(reserve, available), device->allocation_max / sizeof(float));

    if (driver_check(device) < 0)
        return NN_EDEVICE;
    int err = allocate(executor, limit, size_min(limit, available / 2), needs);

    while (err == NN_ENOMEM) {
        limit = needs->end - needs->end / 4;
        err = allocate(executor, limit, limit, needs);
    }
    return err == NN_EINVAL ? refuse(executor, available, reserve) : err;
}

static int take_slots(struct nn_executor *executor, const struct needs *needs)
{
    struct nn_device *device = executor->device;
    const size_t least = size_min(whole_lines(executor->config.model->parameters), COPY_FLOATS);
    const size_t rows = size_max(needs->rows, least);

    for (struct slot *slot = executor->slots; slot < executor->slots + SLOTS; slot++) {
        const size_t len = (needs->frame + needs->outputs + rows) * sizeof(float);
        const int err = device->driver->allocate_host(device, len, &slot->memory);

        if (err < 0)
            return err;
        slot->frame = slot->memory.bytes;
        slot->outputs = slot->frame + needs->frame;
        slot->rows =
            (struct staged_rows){.floats = slot->outputs + needs->outputs, .capacity = rows};
    }
    return 0;
}

static int store_constants(struct nn_executor *executor)
{
    const struct nn_model *model = executor->config.model;
    const struct resident *resident = &executor->resident;
    uint32_t ends[2 * GRAPH_NODES_MAX + 1], count = 0;
    struct stretch stretch;

    for (uint32_t idx = 0; next_stretch(model, &idx, &stretch); count++) {
        assert(stretch.moving == (count % 2 == 1));
        ends[count] = (uint32_t)(stretch.first + stretch.count);
    }
    assert(count == resident->stretches.count);
    assert(model->constants != NULL || resident->constants.count == 0);
    executor->hash_constants = weights_hash_constants();
    executor_store(executor, resident->stretches, ends);
    executor_store(executor, resident->hash_constants, &executor->hash_constants);
    return executor_store(executor, resident->constants, model->constants);
}

static bool trains_rounded(const struct nn_executor_config *config)
{
    const struct graph *graph = &config->model->graph;

    for (uint32_t i = 0; config->batch_max > 0 && i < graph->count; i++) {
        if (graph->nodes[i].bf16_math)
            return true;
    }
    return false;
}

int nn_executor_open(struct nn_executor **out, struct nn_device *device,
                     const struct nn_executor_config *config, struct nn_error *error)
{
    if (trains_rounded(config))
        return nn_fail(error, NN_EINVAL, NULL, "\"math\": \"bf16\" trains only on CPUs");
    struct nn_executor *executor = calloc(1, sizeof *executor);
    struct needs needs = {.rows = 0};

    if (executor == NULL)
        return nn_fail(error, NN_ENOMEM, NULL, "the host lacks the memory to use it");
    executor->device = device;
    executor->config = *config;
    row_store_init(&executor->train, config->batch_max > 0 ? config->train : NULL,
                   &config->normalize);
    row_store_init(&executor->test, config->test, &config->normalize);
    order_init(&executor->order, config->seed, config->epoch_samples);
    int err = take_device_memory(executor, &needs);

    if (err == 0)
        err = take_slots(executor, &needs);
    if (err == 0)
        err = store_constants(executor);
    if (executor_check(executor, err) == 0) {
        *out = executor;
        return 0;
    }
    nn_fail(error, err, NULL, "%s", executor->error.text);
    nn_executor_free(executor);
    return err;
}

void nn_executor_free(struct nn_executor *executor)
{
    if (executor == NULL)
        return;
    struct nn_device *device = executor->device;

    for (size_t i = 0; i < CACHED_PROGRAMS; i++)
        device->driver->release_graph(device, executor->programs[i].graph);
    device->driver->release(device, executor->memory);
    for (size_t i = 0; i < SLOTS; i++) {
        if (executor->slots[i].memory.bytes != NULL)
            device->driver->release_host(device, &executor->slots[i].memory);
    }
    row_store_close(&executor->train);
    row_store_close(&executor->test);
    free(executor);
}

const struct nn_error *nn_executor_error(const struct nn_executor *executor)
{
    return &executor->error;
}

static int record(struct nn_executor *executor, struct cached_program *entry)
{
    struct nn_device *device = executor->device;
    struct program program;
    int err = program_record(&program, &executor->config, &executor->resident, &entry->shape);

    if (err < 0) {
        nn_fail(&executor->error, err, NULL, "the host lacks the memory to use it");
    } else {
        assert(program.recording.end <= executor->streamed.at);
        entry->frame = program.frame;
        err = device->driver->record(device, executor->memory, program.recording.launches,
                                     program.recording.count, &entry->graph);
    }
    recorder_free(program.recorder);
    return executor_check(executor, err);
}

const struct cached_program *executor_program(struct nn_executor *executor,
                                              const struct program_shape *shape)
{
    struct cached_program *oldest = executor->programs;

    if (executor_check(executor, driver_check(executor->device)) < 0)
        return NULL;
    for (struct cached_program *p = executor->programs; p < executor->programs + CACHED_PROGRAMS;
         p++) {
        if (p->graph != NULL && memcmp(&p->shape, shape, sizeof *shape) == 0) {
            p->used = ++executor->uses;
            return p;
        }
        oldest = p->used < oldest->used ? p : oldest;
    }
    executor->device->driver->release_graph(executor->device, oldest->graph);
    *oldest = (struct cached_program){.shape = *shape, .used = ++executor->uses};
    return record(executor, oldest) < 0 ? NULL : oldest;
}

static struct device_copy copy_of(const struct nn_executor *executor, struct region region,
                                  float *host)
{
    return (struct device_copy){executor->memory, region.at * sizeof *host, host,
                                region.count * sizeof *host};
}

int executor_upload(struct nn_executor *executor, struct region to, float *from)
{
    const struct device_copy copy = copy_of(executor, to, from);

    if (executor->status < 0 || to.count == 0)
        return executor->status;
    return executor_check(executor, executor->device->driver->upload(executor->device, &copy));
}

int executor_download(struct nn_executor *executor, float *to, struct region from)
{
    const struct device_copy copy = copy_of(executor, from, to);

    if (executor->status < 0 || from.count == 0)
        return executor->status;
    return executor_check(executor, executor->device->driver->download(executor->device, &copy));
}

int executor_mark(struct nn_executor *executor, size_t slot)
{
    struct nn_device *device = executor->device;

    if (executor->status < 0)
        return executor->status;
    return executor_check(executor, device->driver->mark(device, (uint32_t)slot));
}

int executor_wait(struct nn_executor *executor, size_t slot)
{
    struct nn_device *device = executor->device;

    if (executor->status < 0)
        return executor->status;
    return executor_check(executor, device->driver->wait(device, (uint32_t)slot));
}

/* A long copy goes through the slots in turn, in pieces of this size. */
static size_t piece_floats(const struct nn_executor *executor)
{
    return size_min(executor->slots[0].rows.capacity, COPY_FLOATS);
}

static struct region piece_of(const struct nn_executor *executor, struct region whole, size_t idx)
{
    const size_t first = idx * piece_floats(executor);

    return region_part(whole, first, size_min(whole.count - first, piece_floats(executor)));
}

int executor_store(struct nn_executor *executor, struct region to, const void *from)
{
    const size_t pieces = div_ceil(to.count, piece_floats(executor));

    executor_check(executor, driver_check(executor->device));
    for (size_t idx = 0; idx < pieces; idx++) {
        const struct region piece = piece_of(executor, to, idx);
        float *pinned = executor->slots[idx % SLOTS].rows.floats;

        if (executor->status < 0 || (idx >= SLOTS && executor_wait(executor, idx % SLOTS) < 0))
            return executor->status;
        memcpy(pinned, (const char *)from + (piece.at - to.at) * sizeof *pinned,
               piece.count * sizeof *pinned);
        executor_upload(executor, piece, pinned);
        executor_mark(executor, idx % SLOTS);
    }
    return pieces == 0 ? executor->status : executor_wait(executor, (pieces - 1) % SLOTS);
}

int executor_fetch(struct nn_executor *executor, float *to, struct region from)
{
    const size_t pieces = div_ceil(from.count, piece_floats(executor));

    for (size_t idx = 0; idx <= pieces; idx++) {
        if (idx < pieces) {
            executor_download(executor, executor->slots[idx % SLOTS].rows.floats,
                              piece_of(executor, from, idx));
            executor_mark(executor, idx % SLOTS);
        }
        if (idx == 0)
            continue;
        const struct region piece = piece_of(executor, from, idx - 1);

        if (executor_wait(executor, (idx - 1) % SLOTS) < 0)
            return executor->status;
        memcpy(to + (piece.at - from.at), executor->slots[(idx - 1) % SLOTS].rows.floats,
               piece.count * sizeof *to);
    }
    return 0;
}

int nn_executor_store(struct nn_executor *executor, enum nn_vector vector, const float *from)
{
    assert(executor->resident.vectors[vector].count > 0);
    return executor_store(executor, executor->resident.vectors[vector], from);
}

int nn_executor_fetch(struct nn_executor *executor, enum nn_vector vector, float *to)
{
    assert(executor->resident.vectors[vector].count > 0);
    return executor_fetch(executor, to, executor->resident.vectors[vector]);
}
