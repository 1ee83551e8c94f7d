/* SPDX-License-Identifier: MIT */
#include <blocks/inference.h>

#include <cluster/threads/thread_system.h>
#include <cluster/threads/thread_tuner.h>
#include <nn/internal/inference.h>

#include <math.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

enum {
    THREAD_COST_MIN = 1 << 24, /* about 0.3 ms of work, since a helper must first be woken */
    FIRST_THREADS_MAX = 16,    /* for one sample, until more have proved faster */

    /* A caller that can use helpers needs a workspace for each thread of the pool.  Further callers
     * compute alone, or the memory would grow with the square of the threads. */
    WORKSPACES_MAX = 512
};

/* The share of a sample's time that further threads do not shorten, as in Amdahl's law. */
static const double serial_share = 0.04;

struct inference {
    const struct nn_model *model;
    struct nn_model *own_model; /* the same, or NULL if it is borrowed */
    struct nn_inference *weights;
    size_t weights_len;

    struct model_memory *memory;
    size_t lone_len; /* of the workspace of a caller without helpers */
    /* That of a caller with helpers, by the size of their pool; 0: it is not known yet. */
    _Atomic size_t helped_lens[THREAD_POOL_MAX + 1];
    _Atomic uint32_t helped_callers;

    /* Only a caller that has the pool to itself uses the tuner.  Any may read its outcome. */
    struct thread_tuner tuner;
    _Atomic uint32_t sample_threads; /* the best for one sample; 0: the tuner is not set up */
};

struct packed_model *packed_model_new(size_t parameters, const char *json, size_t json_len,
                                      size_t *len)
{
    const size_t header = sizeof(struct packed_model);
    struct packed_model *packed;

    *len = header + parameters * sizeof(float) + json_len;
    packed = aligned_alloc(header, (*len / header + 1) * header);
    if (!packed)
        return NULL;
    *packed = (struct packed_model){.parameters = parameters};
    memcpy(packed->weights + parameters, json, json_len);
    return packed;
}

struct block inference_block(const struct nn_model *model, size_t model_len)
{
    double flops = 0;

    for (uint32_t i = 0; i < nn_model_layers(model); i++)
        flops += nn_model_layer(model, i).flops;
    return (struct block){.op = BLOCK_INFER,
                          .batch = 1,
                          .n = nn_model_outputs(model),
                          .k = nn_model_inputs(model),
                          .model_len = model_len,
                          .sample_flops = (uint64_t)flops};
}

uint32_t inference_threads_max(const struct block *block)
{
    return (uint32_t)fmin(1 + block_cost(block) / THREAD_COST_MIN, THREAD_POOL_MAX);
}

double inference_speedup(const struct block *block, double threads)
{
    const double used = fmin(threads, inference_threads_max(block));

    return used / (1 + serial_share * (used - 1));
}

/* ---------- open and free ---------- */

int inference_open(struct inference **out, const struct nn_model *model, const float *weights,
                   struct model_memory *memory)
{
    struct inference *inference = calloc(1, sizeof *inference);

    if (!inference || nn_inference_open(&inference->weights, model, weights) < 0) {
        free(inference);
        return NN_ENOMEM;
    }
    inference->model = model;
    inference->weights_len = nn_inference_bytes(model);
    inference->memory = memory;
    inference->lone_len = nn_inference_scratch_bytes(model, 1);
    if (inference->lone_len == SIZE_MAX) {
        inference_free(inference);
        return NN_ENOMEM;
    }
    *out = inference;
    return 0;
}

int inference_open_packed(struct inference **out, const struct packed_model *packed, size_t len,
                          struct model_memory *memory)
{
    struct nn_model *model;
    struct nn_error error;

    if (len < sizeof *packed || packed->parameters > (len - sizeof *packed) / sizeof(float))
        return NN_EINVAL;
    const char *json = (const char *)(packed->weights + packed->parameters);
    const size_t json_len = len - sizeof *packed - packed->parameters * sizeof(float);
    int err = nn_model_open(&model, json, json_len, &error);

    if (err < 0)
        return err == NN_ENOMEM ? err : NN_EINVAL;
    const bool has_all_weights = nn_model_parameters(model) == packed->parameters;

    err = has_all_weights ? inference_open(out, model, packed->weights, memory) : NN_EINVAL;
    if (err < 0)
        nn_model_free(model);
    else
        (*out)->own_model = model;
    return err;
}

void inference_free(struct inference *inference)
{
    if (!inference)
        return;
    model_memory_forget(inference->memory, inference);
    nn_inference_free(inference->weights);
    nn_model_free(inference->own_model);
    free(inference);
}

size_t inference_len(const struct inference *inference)
{
    return inference->weights_len;
}

size_t inference_workspace_len(const struct inference *inference)
{
    return inference->lone_len;
}

/* ---------- running ---------- */

/* NULL: there is no memory.  Only a caller without helpers waits for some, because one with helpers
 * can compute alone instead. */
static struct workspace *take_workspace(struct inference *inference, uint32_t threads, size_t len)
{
    const struct workspace_kind kind = {inference, threads, len};
    struct workspace *workspace = model_memory_take(inference->memory, &kind, threads == 1);

    if (!workspace || workspace->scratch)
        return workspace;
    const struct nn_pool_config loops = layer_lease_config(&workspace->lease, threads);

    if (nn_inference_scratch_open(&workspace->scratch, inference->model,
                                  threads > 1 ? &loops : NULL) == 0)
        return workspace;
    model_memory_return(inference->memory, workspace);
    return NULL;
}

static uint32_t smaller(uint64_t a, uint64_t b)
{
    return (uint32_t)(a < b ? a : b);
}

static uint64_t tuned_threads(const struct inference *inference, uint64_t samples)
{
    const uint32_t tuned = inference->sample_threads;

    return samples * (tuned > 0 ? tuned : FIRST_THREADS_MAX);
}

/* Only lone samples are timed, since those are alike.  The caller has the pool. */
static void run_timed(struct inference *inference, struct workspace *workspace,
                      uint32_t threads_max, const float *sample, float *outputs)
{
    struct thread_tuner *tuner = &inference->tuner;

    if (inference->sample_threads == 0)
        thread_tuner_init(tuner, smaller(threads_max, FIRST_THREADS_MAX), threads_max);
    workspace->lease.wanted = tuner->current;
    const uint64_t started_ns = thread_clock_ns();

    nn_inference_run(inference->weights, workspace->scratch, sample, 1, outputs);
    if (!workspace->lease.has_rivals)
        thread_tuner_record(tuner, thread_clock_ns() - started_ns, 1);
    inference->sample_threads = tuner->chosen;
}

static void run_with_helpers(struct inference *inference, struct workspace *workspace,
                             const struct block *block, struct layer_threads *helpers,
                             const float *samples, float *outputs)
{
    const uint32_t threads_max =
        smaller(smaller(helpers->count, helpers->pool_size), inference_threads_max(block));
    const bool is_tuned = helpers->is_tuned && threads_max > 1;
    const uint64_t wanted = is_tuned ? tuned_threads(inference, block->m) : threads_max;

    layer_lease_begin(&workspace->lease, helpers, smaller(wanted, threads_max));
    if (is_tuned && block->m == 1 && layer_lease_take_if_alone(&workspace->lease))
        run_timed(inference, workspace, threads_max, samples, outputs);
    else
        nn_inference_run(inference->weights, workspace->scratch, samples, block->m, outputs);
    layer_lease_end(&workspace->lease);
}

/* A caller that has helpers keeps at least one other thread from being a caller. */
static uint32_t helped_callers_max(uint32_t pool_size)
{
    return smaller(WORKSPACES_MAX / pool_size, (pool_size + 1) / 2);
}

static size_t helped_len(struct inference *inference, uint32_t pool_size)
{
    if (inference->helped_lens[pool_size] == 0)
        inference->helped_lens[pool_size] = nn_inference_scratch_bytes(inference->model, pool_size);
    return inference->helped_lens[pool_size];
}

/* false: it is to compute alone. */
static bool run_if_helped(struct inference *inference, const struct block *block,
                          struct layer_threads *helpers, const float *samples, float *outputs)
{
    if (!helpers || inference_threads_max(block) == 1 || layer_threads_expected(helpers) == 1)
        return false;
    const uint32_t size = helpers->pool_size;
    const uint32_t most = helpers->is_nested ? helped_callers_max(size) : 1;
    struct workspace *workspace = NULL;

    if (++inference->helped_callers <= most)
        workspace = take_workspace(inference, size, helped_len(inference, size));
    if (workspace) {
        run_with_helpers(inference, workspace, block, helpers, samples, outputs);
        model_memory_return(inference->memory, workspace);
    }
    inference->helped_callers--;
    return workspace != NULL;
}

bool inference_run(struct inference *inference, const struct block *block,
                   struct layer_threads *helpers, const float *samples, float *outputs)
{
    if (nn_model_inputs(inference->model) != block->k ||
        nn_model_outputs(inference->model) != block->n)
        return false;
    if (run_if_helped(inference, block, helpers, samples, outputs))
        return true;
    struct workspace *workspace = take_workspace(inference, 1, inference->lone_len);

    if (!workspace)
        return false;
    nn_inference_run(inference->weights, workspace->scratch, samples, block->m, outputs);
    model_memory_return(inference->memory, workspace);
    return true;
}
