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

/* The memory of one call at a time. */
struct caller {
    _Atomic(struct caller *) next;
    atomic_bool is_taken;
    struct layer_lease lease;
    struct nn_inference_scratch *scratch; /* NULL until its first call */
};

struct inference {
    const struct nn_model *model;
    struct nn_model *own_model; /* the same, or NULL if it is borrowed */
    struct nn_inference *weights;
    size_t weights_len;
    /* Both lists only grow.  A caller with helpers needs much more memory. */
    _Atomic(struct caller *) lone_callers, helped_callers;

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

int inference_open(struct inference **out, const struct nn_model *model, const float *weights)
{
    struct inference *inference = calloc(1, sizeof *inference);

    if (!inference || nn_inference_open(&inference->weights, model, weights) < 0) {
        free(inference);
        return NN_ENOMEM;
    }
    inference->model = model;
    inference->weights_len = nn_inference_bytes(model);
    *out = inference;
    return 0;
}

int inference_open_packed(struct inference **out, const struct packed_model *packed, size_t len)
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

    err = has_all_weights ? inference_open(out, model, packed->weights) : NN_EINVAL;
    if (err < 0)
        nn_model_free(model);
    else
        (*out)->own_model = model;
    return err;
}

static void free_callers(struct caller *first)
{
    for (struct caller *caller = first, *next; caller; caller = next) {
        next = caller->next;
        nn_inference_scratch_free(caller->scratch);
        free(caller);
    }
}

void inference_free(struct inference *inference)
{
    if (!inference)
        return;
    free_callers(inference->lone_callers);
    free_callers(inference->helped_callers);
    nn_inference_free(inference->weights);
    nn_model_free(inference->own_model);
    free(inference);
}

size_t inference_len(const struct inference *inference)
{
    return inference->weights_len;
}

/* ---------- running ---------- */

/* Returns the caller that is there afterwards.  NULL: there is no memory. */
static struct caller *add_caller(_Atomic(struct caller *) *link)
{
    struct caller *added = calloc(1, sizeof *added), *found = NULL;

    if (!added)
        return NULL;
    if (atomic_compare_exchange_strong(link, &found, added))
        return added;
    free(added);
    return found;
}

/* Takes the first of a list that is free.  NULL: `most` are taken, or there is no memory. */
static struct caller *take_caller(_Atomic(struct caller *) *link, uint32_t most)
{
    for (uint32_t idx = 0; idx < most; idx++) {
        struct caller *caller = *link ? *link : add_caller(link);

        if (!caller || !atomic_exchange(&caller->is_taken, true))
            return caller;
        link = &caller->next;
    }
    return NULL;
}

static bool open_scratch(const struct inference *inference, struct caller *caller,
                         const struct layer_threads *helpers)
{
    if (!helpers)
        return nn_inference_scratch_open(&caller->scratch, inference->model, NULL) == 0;
    const struct nn_pool_config loops = layer_lease_config(&caller->lease, helpers->pool_size);

    return nn_inference_scratch_open(&caller->scratch, inference->model, &loops) == 0;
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
static void run_timed(struct inference *inference, struct caller *caller, uint32_t threads_max,
                      const float *sample, float *outputs)
{
    struct thread_tuner *tuner = &inference->tuner;

    if (inference->sample_threads == 0)
        thread_tuner_init(tuner, smaller(threads_max, FIRST_THREADS_MAX), threads_max);
    caller->lease.wanted = tuner->current;
    const uint64_t started_ns = thread_clock_ns();

    nn_inference_run(inference->weights, caller->scratch, sample, 1, outputs);
    if (!caller->lease.has_rivals)
        thread_tuner_record(tuner, thread_clock_ns() - started_ns, 1);
    inference->sample_threads = tuner->chosen;
}

static void run_with_helpers(struct inference *inference, struct caller *caller,
                             const struct block *block, struct layer_threads *helpers,
                             const float *samples, float *outputs)
{
    const uint32_t threads_max =
        smaller(smaller(helpers->count, helpers->pool_size), inference_threads_max(block));
    const bool is_tuned = helpers->is_tuned && threads_max > 1;
    const uint64_t wanted = is_tuned ? tuned_threads(inference, block->m) : threads_max;

    layer_lease_begin(&caller->lease, helpers, smaller(wanted, threads_max));
    if (is_tuned && block->m == 1 && layer_lease_take_if_alone(&caller->lease))
        run_timed(inference, caller, threads_max, samples, outputs);
    else
        nn_inference_run(inference->weights, caller->scratch, samples, block->m, outputs);
    layer_lease_end(&caller->lease);
}

/* A caller that has helpers keeps at least one other thread from being a caller. */
static uint32_t helped_callers_max(uint32_t pool_size)
{
    return smaller(WORKSPACES_MAX / pool_size, (pool_size + 1) / 2);
}

double inference_helped_len(const struct nn_model *model, uint32_t pool_size)
{
    if (pool_size == 1)
        return 0;
    return helped_callers_max(pool_size) * (double)nn_inference_scratch_bytes(model, pool_size);
}

/* NULL: it is to compute alone. */
static struct caller *take_helped_caller(struct inference *inference, const struct block *block,
                                         const struct layer_threads *helpers)
{
    if (!helpers || inference_threads_max(block) == 1 || layer_threads_expected(helpers) == 1)
        return NULL;
    const uint32_t most = helpers->is_nested ? helped_callers_max(helpers->pool_size) : 1;
    struct caller *caller = take_caller(&inference->helped_callers, most);

    if (!caller || caller->scratch || open_scratch(inference, caller, helpers))
        return caller;
    caller->is_taken = false;
    return NULL;
}

static bool run_alone(struct inference *inference, const struct block *block, const float *samples,
                      float *outputs)
{
    struct caller *caller = take_caller(&inference->lone_callers, UINT32_MAX);

    if (!caller)
        return false;
    const bool has_scratch = caller->scratch || open_scratch(inference, caller, NULL);

    if (has_scratch)
        nn_inference_run(inference->weights, caller->scratch, samples, block->m, outputs);
    caller->is_taken = false;
    return has_scratch;
}

bool inference_run(struct inference *inference, const struct block *block,
                   struct layer_threads *helpers, const float *samples, float *outputs)
{
    if (nn_model_inputs(inference->model) != block->k ||
        nn_model_outputs(inference->model) != block->n)
        return false;
    struct caller *caller = take_helped_caller(inference, block, helpers);

    if (!caller)
        return run_alone(inference, block, samples, outputs);
    run_with_helpers(inference, caller, block, helpers, samples, outputs);
    caller->is_taken = false;
    return true;
}
