/* SPDX-License-Identifier: MIT */
/*
 * The CPU, in two ways.  The first is libnn's plainest: nn_gradient and nn_evaluate on one thread.
 * The second is that of a node: packed gradients, groups of leaves where the model suits them,
 * layers that are split among threads, and evaluation in slices.
 */
#include "host.h"
#include "must.h"

#include <nn/internal/group.h>
#include <nn/internal/inference.h>

#include <string.h>

enum { THREADS = 3, SLICE_SAMPLES_MIN = 3 };

struct cpu {
    struct nn_scratch *scratch;
    const struct nn_pool_config *threads; /* this and the rest: NULL in the first way */
    struct nn_pool *pool;
    struct nn_group *group;
};

/* ---------- both ---------- */

static void cpu_close(struct runner *runner)
{
    struct cpu *cpu = runner->context;

    if (cpu->group != NULL)
        nn_group_free(cpu->group);
    nn_scratch_free(cpu->scratch);
    nn_pool_free(cpu->pool);
    free(cpu);
}

static void update(struct runner *runner, const struct nn_step *step, float *grad,
                   struct training *training)
{
    const struct workload *w = runner->workload;
    const struct cpu *cpu = runner->context;
    struct nn_optim optim = step->optim;

    optim.parts = cpu->threads != NULL ? THREADS : 1;
    for (optim.part = 0; optim.part < optim.parts; optim.part++)
        nn_optim_apply(&optim, w->model, step->number, step->share.count, training->weights, grad,
                       training->state);
}

static struct nn_result evaluate_leaf(struct runner *runner, const struct nn_batch *batch,
                                      float *outputs)
{
    const struct workload *w = runner->workload;
    const struct cpu *cpu = runner->context;
    struct nn_result result;

    must(nn_evaluate(cpu->scratch, w->weights, batch, &result));
    memcpy(outputs, nn_outputs(cpu->scratch),
           nn_model_outputs(w->model) * batch->count * sizeof *outputs);
    return result;
}

static bool infer(struct runner *runner, float *outputs)
{
    const struct workload *w = runner->workload;
    const struct cpu *cpu = runner->context;
    struct nn_inference *inference = NULL;
    struct nn_inference_scratch *scratch = NULL;

    must(nn_inference_open(&inference, w->model, w->weights));
    must(nn_inference_scratch_open(&scratch, w->model, cpu->threads));
    nn_inference_run(inference, scratch, w->samples, w->sample_count, outputs);
    nn_inference_scratch_free(scratch);
    nn_inference_free(inference);
    return true;
}

/* ---------- whole gradients ---------- */

static bool plain_open(struct runner *runner)
{
    const struct nn_executor_config *config = &runner->workload->config;
    struct cpu *cpu = runner->context = must_calloc(1, sizeof *cpu);

    must(nn_scratch_open(&cpu->scratch, config->model,
                         config->leaf > config->test_leaf ? config->leaf : config->test_leaf));
    return true;
}

static void plain_sum(struct runner *runner, const float *weights, const struct leaves *leaves,
                      float *grad, struct nn_result *results)
{
    const struct cpu *cpu = runner->context;
    const size_t parameters = nn_model_parameters(runner->workload->model);
    float **sums = must_calloc(leaves->count, sizeof *sums);

    for (size_t i = 0; i < leaves->count; i++) {
        sums[i] = i == 0 ? grad : must_floats(parameters);
        must(nn_gradient(cpu->scratch, weights, &leaves->batches[i], sums[i], &results[i]));
    }
    for (size_t width = 1; width < leaves->count; width *= 2) {
        for (size_t i = 0; i + width < leaves->count; i += 2 * width) {
            nn_add(sums[i], sums[i + width], parameters);
            nn_floats_free(sums[i + width]);
        }
    }
    free(sums);
}

static const struct host_engine plain_engine = {plain_sum, update, evaluate_leaf};

const struct backend backend_cpu = {.name = "the CPU",
                                    .engine = &plain_engine,
                                    .open = plain_open,
                                    .close = cpu_close,
                                    .gradient = host_gradient,
                                    .evaluate = host_evaluate,
                                    .infer = infer,
                                    .train = host_train};

/* ---------- packed gradients ---------- */

static uint32_t all_threads(void *context)
{
    (void)context;
    return THREADS;
}

/* One thread plays all of them, and takes the parts backwards. */
static void run_parts(void *context, uint32_t parts, nn_part_fn *fn, void *arg)
{
    (void)context;
    while (parts-- > 0)
        fn(arg, parts, parts % THREADS);
}

static bool packed_open(struct runner *runner)
{
    static const struct nn_pool_config threads = {THREADS, all_threads, run_parts, NULL};
    const struct nn_executor_config *config = &runner->workload->config;
    const size_t samples = config->leaf > SLICE_SAMPLES_MIN ? config->leaf : SLICE_SAMPLES_MIN;
    struct cpu *cpu = runner->context = must_calloc(1, sizeof *cpu);

    cpu->threads = &threads;
    must(nn_pool_open(&cpu->pool, config->model, samples, &threads));
    must(nn_scratch_open(&cpu->scratch, config->model, samples));
    must(nn_scratch_reserve_evaluation(cpu->scratch, config->test_leaf));
    nn_scratch_use_pool(cpu->scratch, cpu->pool);
    if (nn_group_suits(config->model, config->leaf))
        must(nn_group_open(&cpu->group, config->model, config->leaf, cpu->pool));
    return true;
}

static void pack_group(struct nn_group *group, const float *weights, const struct leaves *leaves,
                       struct nn_packed *const *packed, struct nn_result *results)
{
    must(nn_group_reserve(group, leaves->count));
    nn_group_begin(group, weights, packed, leaves->count);
    for (size_t i = 0; i < leaves->count; i++)
        nn_group_load(group, i, &leaves->batches[i]);
    nn_group_forward(group);
    nn_group_backward(group, 0, results);
}

/* The sums of complete subtrees wait on a stack, which works like a binary counter. */
static void merge_tensor(const struct nn_model *model, uint32_t idx,
                         struct nn_packed *const *packed, size_t leaves, float *grad)
{
    enum { LEVELS = 8 };
    const struct nn_tensor tensor = nn_model_tensor(model, idx);
    const size_t cols = nn_tensor_cols(&tensor);
    const struct nn_tile tile = {.tensor = idx, .rows = tensor.count / cols, .cols = cols};
    float *stack = must_floats(LEVELS * tensor.count);
    size_t depth = 0;

    for (size_t i = 0; i < leaves; i++) {
        const size_t merges = i + 1 == leaves ? depth : (size_t)__builtin_ctzll(i + 1);

        assert(depth < LEVELS);
        nn_packed_merge(packed[i], &tile, stack + depth * tensor.count, merges, tensor.count);
        depth = depth + 1 - merges;
    }
    memcpy(grad + tensor.offset, stack, tensor.count * sizeof *grad);
    nn_floats_free(stack);
}

static void packed_sum(struct runner *runner, const float *weights, const struct leaves *leaves,
                       float *grad, struct nn_result *results)
{
    const struct nn_executor_config *config = &runner->workload->config;
    const struct cpu *cpu = runner->context;
    struct nn_packed **packed = must_calloc(leaves->count, sizeof(struct nn_packed *));

    for (size_t i = 0; i < leaves->count; i++)
        must(nn_packed_open(&packed[i], config->model, config->leaf));
    if (cpu->group != NULL)
        pack_group(cpu->group, weights, leaves, packed, results);
    for (size_t i = 0; cpu->group == NULL && i < leaves->count; i++) {
        must(nn_forward(cpu->scratch, weights, &leaves->batches[i], packed[i]));
        nn_backward(cpu->scratch, 0, &results[i]);
    }
    for (uint32_t t = 0; t < nn_model_tensors(config->model); t++)
        merge_tensor(config->model, t, packed, leaves->count, grad);
    for (size_t i = 0; i < leaves->count; i++)
        nn_packed_free(packed[i]);
    free(packed);
}

static const struct host_engine packed_engine = {packed_sum, update, evaluate_leaf};

const struct backend backend_cpu_packed = {.name = "the CPU with packed gradients",
                                           .engine = &packed_engine,
                                           .open = packed_open,
                                           .close = cpu_close,
                                           .gradient = host_gradient,
                                           .evaluate = host_evaluate,
                                           .infer = infer,
                                           .train = host_train};
