/* SPDX-License-Identifier: MIT */
/* The CPU, through libnn's functions for one leaf. */
#include "host.h"
#include "must.h"

#include <nn/internal/inference.h>

#include <string.h>

static bool cpu_open(struct runner *runner)
{
    const struct nn_executor_config *config = &runner->workload->config;
    struct nn_scratch *scratch = NULL;

    must(nn_scratch_open(&scratch, config->model,
                         config->leaf > config->test_leaf ? config->leaf : config->test_leaf));
    runner->context = scratch;
    return true;
}

static void cpu_close(struct runner *runner)
{
    nn_scratch_free(runner->context);
}

static void sum_leaves(struct runner *runner, const float *weights, const struct leaves *leaves,
                       float *grad, struct nn_result *results)
{
    const size_t parameters = nn_model_parameters(runner->workload->model);
    float **sums = must_calloc(leaves->count, sizeof *sums);

    for (size_t i = 0; i < leaves->count; i++) {
        sums[i] = i == 0 ? grad : must_floats(parameters);
        must(nn_gradient(runner->context, weights, &leaves->batches[i], sums[i], &results[i]));
    }
    for (size_t width = 1; width < leaves->count; width *= 2) {
        for (size_t i = 0; i + width < leaves->count; i += 2 * width) {
            nn_add(sums[i], sums[i + width], parameters);
            nn_floats_free(sums[i + width]);
        }
    }
    free(sums);
}

static void update(struct runner *runner, const struct nn_step *step, float *grad,
                   struct training *training)
{
    const struct workload *w = runner->workload;

    for (uint32_t t = 0; step->proximal > 0.0f && t < nn_model_tensors(w->model); t++) {
        const struct nn_tensor tensor = nn_model_tensor(w->model, t);

        for (size_t i = tensor.offset; !tensor.moving && i < tensor.offset + tensor.count; i++)
            grad[i] += step->proximal * (training->weights[i] - w->anchor[i]);
    }
    nn_optim_apply(&step->optim, w->model, step->number, step->share.count, training->weights, grad,
                   training->state);
}

static const struct host_engine by_leaves = {sum_leaves, update};

static bool cpu_gradient(struct runner *runner, const float *weights, float *grad,
                         struct nn_result *results)
{
    host_gradient(&by_leaves, runner, &runner->workload->share, weights, grad, results);
    return true;
}

static bool cpu_evaluate(struct runner *runner, struct nn_result *results, float *outputs)
{
    const struct workload *w = runner->workload;
    const size_t width = nn_model_outputs(w->model);
    struct leaves leaves = leaves_of_test(w);

    for (size_t i = 0; i < leaves.count; i++) {
        must(nn_evaluate(runner->context, w->weights, &leaves.batches[i], &results[i]));
        transpose(outputs + i * w->config.test_leaf * width, nn_outputs(runner->context), width,
                  leaves.batches[i].count);
    }
    leaves_free(&leaves);
    return true;
}

static bool cpu_infer(struct runner *runner, float *outputs)
{
    const struct workload *w = runner->workload;
    struct nn_inference *inference = NULL;
    struct nn_inference_scratch *scratch = NULL;

    must(nn_inference_open(&inference, w->model, w->weights));
    must(nn_inference_scratch_open(&scratch, w->model, NULL));
    nn_inference_run(inference, scratch, w->samples, w->sample_count, outputs);
    nn_inference_scratch_free(scratch);
    nn_inference_free(inference);
    return true;
}

static bool cpu_train(struct runner *runner, struct training *training)
{
    host_train(&by_leaves, runner, training);
    return true;
}

const struct backend backend_cpu = {.name = "cpu",
                                    .open = cpu_open,
                                    .close = cpu_close,
                                    .gradient = cpu_gradient,
                                    .evaluate = cpu_evaluate,
                                    .infer = cpu_infer,
                                    .train = cpu_train};
