/* SPDX-License-Identifier: MIT */
/* A GPU, through nn/internal/device.h. */
#include "backend.h"

static bool succeeded(struct runner *runner, int status)
{
    if (status < 0)
        runner->error = *nn_executor_error(runner->context);
    return status == 0;
}

static bool store(struct runner *runner, enum nn_vector vector, const float *from)
{
    return succeeded(runner, nn_executor_store(runner->context, vector, from));
}

static bool fetch(struct runner *runner, enum nn_vector vector, float *to)
{
    return succeeded(runner, nn_executor_fetch(runner->context, vector, to));
}

static bool device_open(struct runner *runner)
{
    struct nn_executor *executor = NULL;

    if (nn_executor_open(&executor, runner->device, &runner->workload->config, &runner->error) < 0)
        return false;
    runner->context = executor;
    return true;
}

static void device_close(struct runner *runner)
{
    nn_executor_free(runner->context);
}

static bool device_gradient(struct runner *runner, const float *weights, float *grad,
                            struct nn_result *results)
{
    const struct nn_share *share = &runner->workload->share;

    return store(runner, NN_WEIGHTS, weights) &&
           succeeded(runner, nn_executor_gradient(runner->context, share, grad, results));
}

static bool device_evaluate(struct runner *runner, struct nn_result *results, float *outputs)
{
    const struct workload *w = runner->workload;

    return store(runner, NN_WEIGHTS, w->weights) &&
           succeeded(runner, nn_executor_evaluate(runner->context, w->test_first, w->test_count,
                                                  results, outputs));
}

static bool device_infer(struct runner *runner, float *outputs)
{
    const struct workload *w = runner->workload;

    return store(runner, NN_WEIGHTS, w->weights) &&
           succeeded(runner,
                     nn_executor_infer(runner->context, w->samples, w->sample_count, outputs));
}

/* Takes the steps from training->finite to `end`. */
static bool train_until(struct runner *runner, struct training *training, size_t end)
{
    const size_t first = training->finite;
    size_t finite = 0;
    const int status =
        nn_executor_train(runner->context, training->steps + first, end - first, &finite);

    training->finite += finite;
    return succeeded(runner, status);
}

static bool device_train(struct runner *runner, struct training *training)
{
    const struct workload *w = runner->workload;
    const size_t parameters = nn_model_parameters(w->model);
    bool ok = store(runner, NN_WEIGHTS, training->weights);

    for (uint32_t i = 0; ok && i < w->config.vectors; i++)
        ok = store(runner, NN_FIRST_STATE + i, training->state + i * parameters);
    training->finite = 0;
    ok = ok && train_until(runner, training, training->first_call);
    if (ok && training->finite == training->first_call && training->finite < training->count)
        ok = train_until(runner, training, training->count);
    for (uint32_t i = 0; ok && i < w->config.vectors; i++)
        ok = fetch(runner, NN_FIRST_STATE + i, training->state + i * parameters);
    return ok && fetch(runner, NN_WEIGHTS, training->weights);
}

const struct backend backend_device = {.name = "device",
                                       .open = device_open,
                                       .close = device_close,
                                       .gradient = device_gradient,
                                       .evaluate = device_evaluate,
                                       .infer = device_infer,
                                       .train = device_train};
