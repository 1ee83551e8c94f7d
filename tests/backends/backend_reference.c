/* SPDX-License-Identifier: MIT */
/* The scalar reference, which the other back ends must equal. */
#include "host.h"
#include "nn/src/reference/reference.h"

static void sum(struct runner *runner, const float *weights, const struct leaves *leaves,
                float *grad, struct nn_result *results)
{
    reference_gradient(runner->workload->model, weights, leaves->batches, leaves->count, grad,
                       results);
}

static void update(struct runner *runner, const struct nn_step *step, float *grad,
                   struct training *training)
{
    const struct workload *w = runner->workload;

    reference_update(w->model, &step->optim,
                     &(struct nn_update){.step = step->number,
                                         .samples = step->share.count,
                                         .weights = training->weights,
                                         .grad_sum = grad,
                                         .state = training->state});
}

static struct nn_result evaluate_leaf(struct runner *runner, const struct nn_batch *batch,
                                      float *outputs)
{
    return reference_evaluate(runner->workload->model, runner->workload->weights, batch, outputs);
}

static bool infer(struct runner *runner, float *outputs)
{
    const struct workload *w = runner->workload;

    for (size_t i = 0; i < w->sample_count; i++)
        reference_predict(w->model, w->weights, w->samples + i * nn_model_inputs(w->model),
                          outputs + i * nn_model_outputs(w->model));
    return true;
}

static const struct host_engine engine = {sum, update, evaluate_leaf};

const struct backend backend_reference = {.name = "the reference",
                                          .engine = &engine,
                                          .gradient = host_gradient,
                                          .evaluate = host_evaluate,
                                          .infer = infer,
                                          .train = host_train};
