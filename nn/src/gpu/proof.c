/* SPDX-License-Identifier: MIT */
/*
 * Does a device compute the CPU's bits for this model?
 *
 * DESIGN: the kernels depend on the size of a batch, so the device computes the largest one.  All
 * its leaves are the fingerprint's synthetic leaf, which the CPU therefore computes only once.
 */
#include "runs.h"

#include "../base/fail.h"
#include "../base/sizes.h"
#include "../model/fingerprint.h"

#include <float.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { FORWARD_SAMPLES = 2 }; /* the fewest that are not a leaf of one sample */

struct proof {
    struct nn_executor *executor;
    const struct nn_model *model;
    size_t leaf, leaves;

    struct nn_scratch *scratch;
    struct nn_batch batch;
    struct given_samples given;
    float *x, *values, *targets; /* (inputs, samples), (samples, inputs) and (outputs, samples) */
    uint32_t *labels;
    float *state;    /* the weights, and two vectors of the optimizer */
    float *gradient; /* the CPU's */
    float *fetched;  /* a vector, or the outputs of a program */
    struct nn_result result, *results;
};

static int open_proof(struct proof *p)
{
    const struct nn_executor_config *config = &p->executor->config;
    const size_t parameters = p->model->parameters, outputs = p->model->outputs;
    const size_t samples = size_max(p->leaf, FORWARD_SAMPLES);

    p->x = nn_floats(samples * p->model->inputs);
    p->values = nn_floats(samples * p->model->inputs);
    p->targets = nn_floats(samples * outputs);
    p->labels = calloc(samples, sizeof *p->labels);
    p->state = nn_floats((1 + config->vectors) * parameters);
    p->gradient = nn_floats(p->leaves > 0 ? parameters : 1);
    p->fetched = nn_floats(size_max(parameters, p->executor->forward_max * outputs));
    p->results = calloc(p->leaves + 1, sizeof *p->results);
    if (p->x == NULL || p->values == NULL || p->targets == NULL || p->labels == NULL ||
        p->state == NULL || p->gradient == NULL || p->fetched == NULL || p->results == NULL)
        return NN_ENOMEM;
    nn_model_init(p->model, config->seed, p->state);
    return nn_scratch_open(&p->scratch, p->model, samples);
}

static void close_proof(struct proof *p)
{
    nn_scratch_free(p->scratch);
    nn_floats_free(p->x);
    nn_floats_free(p->values);
    nn_floats_free(p->targets);
    free(p->labels);
    nn_floats_free(p->state);
    nn_floats_free(p->gradient);
    nn_floats_free(p->fetched);
    free(p->results);
}

static void make_samples(struct proof *p, size_t count)
{
    const struct nn_executor_config *config = &p->executor->config;
    const size_t inputs = p->model->inputs;

    fingerprint_samples(p->model, count, p->x, p->labels);
    for (size_t i = 0; i < count; i++) {
        for (size_t j = 0; j < inputs; j++)
            p->values[i * inputs + j] = p->x[j * count + i];
        for (size_t j = 0; j < p->model->outputs; j++)
            p->targets[j * count + i] = j == p->labels[i] ? 1.0f : 0.0f;
    }
    p->given = (struct given_samples){p->values, p->labels, count};
    p->batch = (struct nn_batch){.x = p->x,
                                 .labels = p->labels,
                                 .targets = executor_targets(config->train) > 0 ? p->targets : NULL,
                                 .count = count,
                                 .seed = config->seed};
}

/* Machines may differ in the sign of a zero and in the bits of a NaN. */
static bool is_same(double a, double b)
{
    return a == b || (isnan(a) && isnan(b));
}

static bool are_same(const float *a, const float *b, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!is_same((double)a[i], (double)b[i]))
            return false;
    }
    return true;
}

static int lack_memory(struct nn_executor *executor)
{
    return executor_check(executor, nn_fail(&executor->error, NN_ENOMEM, NULL,
                                            "the host lacks the memory to test it"));
}

static int check(struct proof *p, bool is_right, const char *what)
{
    struct nn_executor *executor = p->executor;

    if (is_right || executor->status < 0)
        return executor->status;
    return executor_check(executor, nn_fail(&executor->error, NN_EDEVICE, NULL,
                                            "it computes other bits than the CPU for %s", what));
}

static int play_once(struct nn_executor *executor, struct recorder *recorder)
{
    struct nn_device *device = executor->device;
    struct device_graph *graph = NULL;
    struct recording recording;
    int err = recorder_finish(recorder, &recording);

    if (err == 0) {
        err = device->driver->record(device, executor->memory, recording.launches, recording.count,
                                     &graph);
    }
    if (err == 0)
        err = device->driver->play(device, graph);
    device->driver->release_graph(device, graph);
    return executor_check(executor, err);
}

/* OpenCL may ignore the request to flush.  A model would show that only late in a run. */
static int prove_flushing(struct proof *p)
{
    struct nn_executor *executor = p->executor;
    struct recorder *recorder = recorder_new(executor->resident.end, executor->device);
    const float terms[2] = {1.5f * FLT_MIN, -FLT_MIN};
    union {
        float value;
        uint32_t bits; /* this thread would take a subnormal value for zero */
    } sum = {.value = 1.0f};

    if (recorder == NULL)
        return lack_memory(executor);
    const struct region parts = recorder_take(recorder, 2);

    gpu_add_vectors(recorder, parts, 2, region_part(parts, 0, 1));
    if (executor_store(executor, parts, terms) == 0 && play_once(executor, recorder) == 0)
        executor_fetch(executor, &sum.value, region_part(parts, 0, 1));
    recorder_free(recorder);
    return check(p, sum.bits == 0, "subnormal numbers");
}

static int prove_outputs(struct proof *p)
{
    const size_t count = p->executor->forward_max, outputs = p->model->outputs;
    bool is_right = true;

    make_samples(p, FORWARD_SAMPLES);
    if (run_inference(p->executor, &p->given, count, p->fetched) < 0)
        return p->executor->status;
    nn_infer(p->scratch, p->state, &p->batch);
    for (size_t i = 0; i < count * outputs; i++) {
        const size_t at = i % outputs * FORWARD_SAMPLES + i / outputs % FORWARD_SAMPLES;

        is_right &= is_same((double)p->fetched[i], (double)nn_outputs(p->scratch)[at]);
    }
    return check(p, is_right, "the model's outputs");
}

/* The tree over equal leaves.  A subtree of 2^k of them is 2^k times the leaf, and such subtrees
 * are added from the smallest to the largest. */
static float sum_of_equal(float leaf, size_t count)
{
    float sum = 0.0f;

    for (; count > 0; count /= 2) {
        sum += count % 2 == 1 ? leaf : 0.0f;
        leaf += leaf;
    }
    return sum;
}

static struct nn_share share_of(const struct proof *p)
{
    return (struct nn_share){.count = (uint32_t)(p->leaves * p->leaf)};
}

static int prove_gradient(struct proof *p)
{
    const struct nn_share share = share_of(p);
    bool is_right = true;

    make_samples(p, p->leaf);
    if (run_gradient(p->executor, &share, &p->given, p->fetched, p->results) < 0)
        return p->executor->status;
    nn_gradient(p->scratch, p->state, &p->batch, p->gradient, &p->result);
    for (size_t i = 0; i < p->model->parameters; i++)
        p->gradient[i] = sum_of_equal(p->gradient[i], p->leaves);
    if (!p->result.finite)
        return check(p, !p->results[0].finite, "a gradient that is not finite");
    for (size_t i = 0; i < p->leaves; i++)
        is_right &=
            p->results[i].loss == p->result.loss && p->results[i].correct == p->result.correct;
    return check(p, is_right && are_same(p->fetched, p->gradient, p->model->parameters),
                 "the model's gradient");
}

/* From a state that is not zero, with the gradient of prove_gradient. */
static int prove_step(struct proof *p, const struct nn_optim *optim)
{
    struct nn_executor *executor = p->executor;
    const size_t parameters = p->model->parameters;
    const uint32_t vectors = nn_optim_vectors(optim);
    uint64_t hash = 0;
    struct nn_step step = {
        .share = share_of(p), .optim = *optim, .number = 1, .results = p->results, .hash = &hash};
    size_t finite = 0;

    step.optim.reset = 0;
    for (size_t i = 0; i < vectors * parameters; i++)
        p->state[parameters + i] = fabsf(p->state[i % parameters]);
    for (uint32_t vector = 1; vector <= vectors; vector++)
        nn_executor_store(executor, (enum nn_vector)vector, p->state + vector * parameters);
    if (run_steps(executor, &step, 1, &p->given, &finite) < 0)
        return executor->status;
    nn_optim_apply(&step.optim, p->model, step.number, step.share.count, p->state, p->gradient,
                   p->state + parameters);
    if (!p->result.finite || !nn_all_finite(p->state, parameters))
        return check(p, finite == 0, "a step that is not finite");
    for (uint32_t vector = vectors + 1; vector-- > 0;) {
        if (nn_executor_fetch(executor, (enum nn_vector)vector, p->fetched) < 0 ||
            check(p,
                  finite == 1 && are_same(p->fetched, p->state + vector * parameters, parameters),
                  "the optimizer's step") < 0)
            return executor->status;
    }
    return check(p, hash == nn_hash64(p->fetched, parameters * sizeof *p->fetched),
                 "the hash of the weights");
}

static void prove(struct proof *p, const struct nn_optim *optim)
{
    if (prove_flushing(p) < 0 || nn_executor_store(p->executor, NN_WEIGHTS, p->state) < 0 ||
        prove_outputs(p) < 0)
        return;
    if (p->leaves > 0 && prove_gradient(p) == 0 && optim != NULL)
        prove_step(p, optim);
}

int nn_executor_prove(struct nn_executor *executor, const struct nn_optim *optim)
{
    const struct nn_executor_config *config = &executor->config;
    const size_t leaf = size_min(config->leaf, config->batch_max);
    struct proof p = {.executor = executor,
                      .model = config->model,
                      .leaf = leaf,
                      .leaves = leaf == 0 ? 0 : config->batch_max / leaf};

    nn_thread_init();
    if (open_proof(&p) == 0)
        prove(&p, optim);
    else
        lack_memory(executor);
    close_proof(&p);
    return executor->status;
}
