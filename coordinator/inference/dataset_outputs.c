/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/dataset_outputs.h>

#include <blocks/elements.h>
#include <blocks/inference.h>
#include <cluster/util/budget.h>
#include <nn/internal/inference.h>

#include <math.h>
#include <stdlib.h>

enum {
    BATCH_VALUES_MAX = 1 << 20, /* of the inputs of a batch */
    BATCHES_PER_THREAD = 4      /* so that slow cores take fewer */
};

struct pass {
    const struct setup *setup;
    float *outputs;
    struct block block; /* of all samples */
    uint64_t batch;     /* samples */
    struct inference *model;
    struct layer_threads helpers;
    float *inputs[THREAD_POOL_MAX]; /* of each thread, once it has a batch: two layouts of that */
    _Atomic bool has_failed;
};

static bool fit_the_machine(const struct pass *pass, const struct machine_limits *machine,
                            uint32_t threads)
{
    const struct nn_model *model = pass->setup->model;
    const double inputs_len = 2.0 * (double)(pass->batch * pass->block.k) * sizeof(float);
    const struct demand demand = {.threads = threads,
                                  .fixed_len = inference_helped_len(model, threads),
                                  .thread_len =
                                      inputs_len + (double)nn_inference_scratch_bytes(model, 1)};

    return budget_for(machine, &demand).threads == threads;
}

/* As many as the machine has space for, and the work is worth. */
static uint32_t fit_threads(const struct pass *pass, uint32_t given)
{
    const struct machine_limits machine = machine_here();
    const uint32_t wanted = budget_for(&machine, &(struct demand){.threads = given}).wanted;
    uint32_t threads = (uint32_t)fmin(wanted, inference_threads_max(&pass->block));

    while (threads > 1 && !fit_the_machine(pass, &machine, threads))
        threads -= (threads + 7) / 8;
    return threads;
}

/* If they cannot all start, it tries half as many. */
static bool open_threads(struct pass *pass, uint32_t given)
{
    struct layer_threads *helpers = &pass->helpers;

    for (uint32_t count = fit_threads(pass, given); count > 0; count /= 2) {
        if (thread_pool_open(&helpers->pool, count, nn_thread_init) == 0) {
            helpers->pool_size = helpers->count = count;
            return true;
        }
    }
    return false;
}

/* Returns the samples (count, inputs). */
static const float *gather(const struct pass *pass, uint64_t first, size_t count, float *memory)
{
    const size_t inputs = pass->block.k, row_len = count * sizeof(float);
    float *by_sample = memory + count * inputs;
    uint64_t ids[INFERENCE_BATCH];

    for (size_t i = 0; i < count; i++)
        ids[i] = first + i;
    nn_dataset_gather(pass->setup->test, &pass->setup->normalize, ids, count, memory, NULL);
    if (count == 1)
        return memory;
    elements_transpose(&(struct panel){0, inputs, row_len, row_len}, memory, false, by_sample,
                       inputs * sizeof(float));
    return by_sample;
}

static bool run_batch(struct pass *pass, uint64_t first, uint32_t thread)
{
    struct layer_threads *helpers = pass->helpers.count > 1 ? &pass->helpers : NULL;
    struct block block = pass->block;
    float *outputs = pass->outputs + first * block.n;

    block.m = block.m - first < pass->batch ? block.m - first : pass->batch;
    if (!pass->inputs[thread])
        pass->inputs[thread] = nn_floats(2 * pass->batch * block.k);
    if (!pass->inputs[thread])
        return false;
    const float *samples = gather(pass, first, block.m, pass->inputs[thread]);

    if (!inference_run(pass->model, &block, helpers, samples, outputs))
        return false;
    for (size_t i = 0; i < block.m; i++)
        nn_schema_restore(pass->setup->schema, outputs + i * block.n, block.n);
    return true;
}

static void run_part(void *arg, uint32_t part, uint32_t thread)
{
    struct pass *pass = arg;

    if (!pass->has_failed && !run_batch(pass, part * pass->batch, thread))
        pass->has_failed = true;
}

/* Threads that find no batch left help with the layers of the others. */
static void run_batches(struct pass *pass)
{
    const uint64_t samples = pass->block.m;
    const uint32_t threads = pass->helpers.count;
    const double even_batch = floor((double)samples / (BATCHES_PER_THREAD * threads));

    if (threads > 1)
        pass->batch = (uint64_t)fmax(1, fmin((double)pass->batch, even_batch));
    const uint64_t batches = (samples + pass->batch - 1) / pass->batch;

    assert(batches <= UINT32_MAX);
    pass->helpers.is_nested = batches > 1;
    thread_pool_run(pass->helpers.pool, (uint32_t)batches, run_part, pass);
}

bool dataset_outputs(const struct setup *setup, const float *weights, uint32_t threads,
                     float *outputs)
{
    const size_t weights_len = nn_model_parameters(setup->model) * sizeof(float);
    struct pass pass = {.setup = setup, .block = inference_block(setup->model, weights_len)};

    pass.outputs = outputs;
    pass.block.m = nn_dataset_count(setup->test);
    pass.batch = (uint64_t)fmax(1, fmin(INFERENCE_BATCH, BATCH_VALUES_MAX / (double)pass.block.k));
    const bool is_open =
        inference_open(&pass.model, setup->model, weights) == 0 && open_threads(&pass, threads);

    if (is_open)
        run_batches(&pass);
    thread_pool_free(pass.helpers.pool);
    for (uint32_t i = 0; i < pass.helpers.count; i++)
        nn_floats_free(pass.inputs[i]);
    inference_free(pass.model);
    return is_open && !pass.has_failed;
}
