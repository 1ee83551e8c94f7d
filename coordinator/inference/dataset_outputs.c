/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/dataset_outputs.h>

#include <cluster/util/budget.h>
#include <cluster/util/cpu_group.h>
#include <cluster/util/text.h>
#include <nn/internal/target_rows.h>

#include <inttypes.h>
#include <math.h>
#include <stdatomic.h>
#include <stdlib.h>

enum {
    BATCH_VALUES_MAX = 1 << 20,   /* of the inputs of a batch */
    BATCH_VALUES_MIN = 1 << 15,   /* of its inputs and outputs, so that threads rarely meet */
    BATCHES_PER_THREAD = 4,       /* so that slow cores take fewer */
    DEVICE_BATCH_MAX = 1 << 14,   /* samples */
    DEVICE_BATCH_VALUES = 1 << 22 /* of its inputs and outputs */
};

/* A pass on its way. */
struct run {
    const struct dataset_pass *pass;
    struct layer_threads *helpers;
    struct nn_normalize normalize;
    bool restores_targets;
    uint64_t batch;                 /* samples */
    float *memory[THREAD_POOL_MAX]; /* of each thread that has had a batch: inputs, then outputs */
    _Atomic bool has_failed, has_changed_file;
    _Atomic uint64_t first_not_finite; /* the sample; UINT64_MAX: there is none */
};

static uint64_t largest_batch(const struct dataset_pass *pass)
{
    const struct block *block = &pass->block;
    const double width = (double)(block->k + block->n);
    const double usual = INFERENCE_BATCH * ceil(BATCH_VALUES_MIN / width / INFERENCE_BATCH);
    const double most = pass->device ? fmin(DEVICE_BATCH_MAX, DEVICE_BATCH_VALUES / width)
                                     : fmin(usual, BATCH_VALUES_MAX / (double)block->k);

    return (uint64_t)fmax(1, fmin(most, (double)block->m));
}

uint32_t dataset_pass_fit(const struct dataset_pass *pass, const struct machine_limits *machine,
                          uint32_t given, struct model_memory *memory)
{
    const struct block *block = &pass->block;
    const double batch_len = (double)(largest_batch(pass) * (block->k + block->n) * sizeof(float));
    const uint32_t wanted = budget_for(machine, &(struct demand){.threads = given}).wanted;
    const struct demand demand = {.threads = (uint32_t)fmin(wanted, inference_threads_max(block)),
                                  .thread_len =
                                      batch_len + (double)inference_workspace_len(pass->model)};
    const struct budget budget = budget_for(machine, &demand);

    model_memory_set_limit(memory,
                           (size_t)fmax(0, (double)budget.heap_len - budget.threads * batch_len));
    return budget.threads > 0 ? budget.threads : 1;
}

/* The error names the first such sample, whichever thread finds one first. */
static bool check_finite(struct run *run, uint64_t first, size_t count, const float *values,
                         size_t width)
{
    uint64_t known = run->first_not_finite;
    size_t idx = 0;

    if (nn_all_finite(values, count * width))
        return true;
    while (idx + 1 < count && nn_all_finite(values + idx * width, width))
        idx++;
    while (first + idx < known &&
           !atomic_compare_exchange_weak(&run->first_not_finite, &known, first + idx))
        continue;
    return false;
}

static bool compute(const struct run *run, const struct block *block, const float *samples,
                    float *outputs)
{
    const struct dataset_pass *pass = run->pass;

    if (pass->device && prediction_device_run(pass->device, samples, block->m, outputs))
        return true;
    return inference_run(pass->model, block, run->helpers, samples, outputs);
}

static bool run_batch(struct run *run, uint64_t done, uint32_t thread)
{
    const struct dataset_pass *pass = run->pass;
    const uint64_t first = pass->first + done;
    struct block block = pass->block;

    block.m = block.m - done < run->batch ? block.m - done : run->batch;
    if (!run->memory[thread])
        run->memory[thread] = nn_floats(run->batch * (block.k + block.n));
    if (!run->memory[thread])
        return false;
    const float *samples =
        nn_dataset_rows(pass->data, &run->normalize, first, block.m, run->memory[thread]);
    float *outputs = run->memory[thread] + run->batch * block.k;

    if (!samples)
        run->has_changed_file = true;
    if (!samples || !compute(run, &block, samples, outputs))
        return false;
    if (pass->is_raw)
        return pass->receive(pass->context, first, block.m, outputs);
    if (run->restores_targets)
        nn_schema_restore_rows(pass->setup->schema, outputs, block.m, block.n);
    /* Standardizing a huge value can overflow, and a ReLU might hide that. */
    const bool has_finite_samples = check_finite(run, first, block.m, samples, block.k);

    if (!check_finite(run, first, block.m, outputs, block.n) || !has_finite_samples)
        return true; /* earlier batches still have to be checked */
    return pass->receive(pass->context, first, block.m, outputs);
}

static void run_part(void *arg, uint32_t part, uint32_t thread)
{
    struct run *run = arg;
    const uint64_t done = part * run->batch;
    const bool is_needed = !run->has_failed && run->pass->first + done < run->first_not_finite;

    if (is_needed && !run_batch(run, done, thread))
        run->has_failed = true;
}

/* Threads that find no batch left help with the layers of the others.  With a device, they read
 * the samples and pass on the outputs, and take turns in between. */
static void run_batches(struct run *run, uint32_t threads)
{
    const uint64_t samples = run->pass->block.m;
    const double even_batch = floor((double)samples / (BATCHES_PER_THREAD * threads));

    if (threads > 1 && !run->pass->device)
        run->batch = (uint64_t)fmax(1, fmin((double)run->batch, even_batch));
    const uint64_t batches = (samples + run->batch - 1) / run->batch;

    assert(batches <= UINT32_MAX);
    if (run->helpers) {
        run->helpers->is_nested = batches > 1;
        layer_threads_run(run->helpers, (uint32_t)batches, run_part, run);
        return;
    }
    for (uint32_t part = 0; part < batches; part++)
        run_part(run, part, 0);
}

static int lack_memory(struct nn_error *error)
{
    text_format(error->text, sizeof error->text, "not enough memory to predict");
    return EXIT_OTHER;
}

int dataset_pass_run(const struct dataset_pass *pass, struct layer_threads *helpers,
                     struct nn_error *error)
{
    const struct nn_schema *schema = pass->setup->schema;
    const uint32_t threads = helpers ? helpers->count : 1;
    struct run run = {.pass = pass,
                      .helpers = helpers,
                      .normalize = setup_normalize(pass->setup, nn_dataset_element(pass->data)),
                      .restores_targets =
                          nn_schema_scales_targets(schema) || nn_schema_has_log_targets(schema),
                      .batch = largest_batch(pass),
                      .first_not_finite = UINT64_MAX};

    run_batches(&run, threads);
    for (uint32_t i = 0; i < threads; i++)
        nn_floats_free(run.memory[i]);
    if (run.has_changed_file) {
        text_format(error->text, sizeof error->text,
                    "the file was modified or became unreadable while it was being read");
        return EXIT_OTHER;
    }
    if (run.has_failed)
        return lack_memory(error);
    if (run.first_not_finite == UINT64_MAX)
        return EXIT_DONE;
    text_format(error->text, sizeof error->text,
                "the output for row %" PRIu64 " is not finite; check the size of its values",
                run.first_not_finite + 1);
    return EXIT_NUMERIC;
}

/* If they cannot all start, it tries half as many. */
static void open_threads(struct layer_threads *helpers, uint32_t allowed)
{
    for (uint32_t count = allowed; count > 1 && !helpers->pool; count /= 2) {
        if (thread_pool_open(&helpers->pool, count, nn_thread_init) == 0)
            helpers->pool_size = helpers->count = count;
    }
}

int dataset_outputs(const struct setup *setup, struct prediction_device *device, uint32_t threads,
                    struct nn_error *error, dataset_outputs_fn *receive, void *context)
{
    const size_t weights_len = nn_model_parameters(setup->model) * sizeof(float);
    struct dataset_pass pass = {.setup = setup,
                                .data = setup->test,
                                .block = inference_block(setup->model, weights_len),
                                .receive = receive,
                                .context = context};
    struct layer_threads helpers = {.pool = NULL};
    struct model_memory memory;
    struct cpu_group group;

    pass.block.m = nn_dataset_count(setup->test);
    model_memory_init(&memory, 0);
    if (inference_open(&pass.model, setup->model, device->weights, &memory) < 0)
        return lack_memory(error);
    const struct machine_limits machine = machine_here();
    uint32_t fitting = dataset_pass_fit(&pass, &machine, threads, &memory);

    if (prediction_device_takes(device, &pass.block, fitting)) {
        pass.device = device;
        fitting = dataset_pass_fit(&pass, &machine, threads, &memory); /* for larger batches */
    }
    cpu_group_join(&group);
    const uint32_t allowed = threads > 0 ? fitting : cpu_group_allows(&group, fitting);

    cpu_group_use(&group, allowed);
    open_threads(&helpers, allowed);
    const int code = dataset_pass_run(&pass, helpers.pool ? &helpers : NULL, error);

    cpu_group_leave(&group);
    thread_pool_free(helpers.pool);
    inference_free(pass.model);
    return code;
}
