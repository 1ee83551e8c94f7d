/* SPDX-License-Identifier: MIT */
/*
 * random_nets FIRST COUNT: what the library makes of so many random networks, for pytorch_nets.py
 * to compare with PyTorch.  Of each a line of JSON and then, little-endian, weights, samples,
 * gradient, outputs and targets as floats, the labels, and two doubles: the loss in training and
 * when evaluated.  Those with an odd seed learn targets, if their loss takes any.  Every
 * eleventh uses fast math.
 */
#include "nets.h"

#include <math.h>
#include <stdlib.h>

enum { SAMPLES_MAX = 20, FAST_EVERY = 11 };

static struct nn_model *build(const struct nn_description *description)
{
    struct nn_model *model;
    struct nn_error error = {.text = ""};

    if (nn_model_build(&model, description, &error) == 0)
        return model;
    fprintf(stderr, "random_nets: %s: %s\n", error.key, error.text);
    exit(EXIT_FAILURE);
}

/* Masks are drawn by Philox here and by something else there: nothing is dropped. */
static void drop_nothing(struct net *net)
{
    for (size_t i = 0; i < net->description.count; i++) {
        if (net->layers[i].kind == NN_DROPOUT)
            net->layers[i].value = 0.0;
    }
}

/* Keeps the values of wide layers near 1. */
static void scale_weights(const struct nn_model *model, float *weights)
{
    for (uint32_t t = 0; t < nn_model_tensors(model); t++) {
        const struct nn_tensor tensor = nn_model_tensor(model, t);

        for (size_t i = 0; tensor.rank > 1 && i < tensor.count; i++)
            weights[tensor.offset + i] *= 2.0f / sqrtf((float)nn_tensor_cols(&tensor));
    }
}

static void compute(uint64_t seed)
{
    struct net net;
    struct nn_result results[2];
    struct nn_scratch *scratch;
    uint32_t labels[SAMPLES_MAX];
    const size_t count = 1 + seed % SAMPLES_MAX;

    (seed % FAST_EVERY == 0 ? net_draw_fast : net_draw)(&net, seed);
    drop_nothing(&net);
    struct nn_model *model = build(&net.description);
    const size_t parameters = nn_model_parameters(model), inputs = nn_model_inputs(model);
    const size_t outputs = nn_model_outputs(model);
    float *weights = nn_floats(parameters), *gradient = nn_floats(parameters);
    float *x = nn_floats(inputs * count);
    float *targets = nn_floats(outputs * count);
    const bool real = seed % 2 == 1 && nn_model_loss(model) != NN_CROSS_ENTROPY;
    const struct nn_batch batch = {
        .x = x, .labels = labels, .targets = real ? targets : NULL, .count = count};

    if (nn_scratch_open(&scratch, model, count) < 0)
        exit(EXIT_FAILURE);
    net_weights(model, seed, weights);
    if (net.description.fast_math)
        scale_weights(model, weights);
    for (size_t i = 0; i < inputs * count; i++)
        x[i] = 2.0f * net_value(seed + 1, i);
    for (size_t i = 0; i < count; i++)
        labels[i] = (uint32_t)((i * 5 + seed) % outputs);
    for (size_t i = 0; i < outputs * count; i++)
        targets[i] = 1.5f * net_value(seed + 2, i);
    nn_gradient(scratch, weights, &batch, gradient, &results[0]);
    nn_evaluate(scratch, weights, &batch, &results[1]);
    printf("{\"seed\":%llu,\"count\":%zu,\"parameters\":%zu,\"outputs\":%zu,\"real\":%s,"
           "\"model\":",
           (unsigned long long)seed, count, parameters, outputs, real ? "true" : "false");
    net_print(&net.description, stdout);
    puts("}");
    fwrite(weights, sizeof *weights, parameters, stdout);
    fwrite(x, sizeof *x, inputs * count, stdout);
    fwrite(gradient, sizeof *gradient, parameters, stdout);
    fwrite(nn_infer(scratch, weights, &batch), sizeof(float), outputs * count, stdout);
    fwrite(targets, sizeof *targets, outputs * count, stdout);
    fwrite(labels, sizeof *labels, count, stdout);
    fwrite(&results[0].loss, sizeof(double), 1, stdout);
    fwrite(&results[1].loss, sizeof(double), 1, stdout);
    nn_scratch_free(scratch);
    nn_model_free(model);
    nn_floats_free(weights);
    nn_floats_free(gradient);
    nn_floats_free(x);
    nn_floats_free(targets);
}

int main(int argc, char **argv)
{
    struct nn_error error = {.text = ""};

    if (argc != 3 || nn_blas_open(NULL, &error) < 0) {
        fprintf(stderr, "usage: random_nets FIRST COUNT  %s\n", error.text);
        return EXIT_FAILURE;
    }
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);
    nn_thread_init();
    for (uint64_t seed = first; seed < first + count; seed++)
        compute(seed);
    return fflush(stdout) == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
