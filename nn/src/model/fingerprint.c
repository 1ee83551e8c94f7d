/* SPDX-License-Identifier: MIT */
/*
 * Do two machines compute the same bits?  Ask both for the hash of everything they can compute,
 * from inputs that Philox gives both.  It goes through the same doors as training does.
 */
#include "fingerprint.h"

#include "init.h"
#include "model.h"
#include "nn/tuning.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum {
    TEST_LEAF = 33,
    TEST_FLOATS = 4096, /* at least two optimizer vectors of the model in print_optimisers */
    TEST_CLASSES = 10,
    HASHES_MAX = 64
};

struct prints {
    uint64_t hashes[HASHES_MAX];
    size_t count;
};

static const uint64_t seed_test = UINT64_C(0x6772616477697265);

static void add(struct prints *prints, const void *bytes, size_t len)
{
    assert(prints->count < HASHES_MAX);

    prints->hashes[prints->count++] = nn_hash64(bytes, len);
}

static void fill(uint32_t tensor, float *out, size_t count)
{
    init_uniform(&(struct init_stream){.seed = seed_test, .tensor = tensor}, 2.0, out, count);
}

static int print_optimisers(struct prints *prints, float *weights, float *gradient, float *state)
{
    static const char json[] = "{\"input\":[60],\"layers\":[{\"dense\":33}],\"loss\":\"mse\"}";
    struct nn_error error;
    struct nn_model *model;
    int err = nn_model_open(&model, json, sizeof json - 1, &error);

    if (err < 0)
        return err;
    const size_t count = nn_model_parameters(model);
    assert(2 * count <= TEST_FLOATS);
    for (int kind = NN_SGD; kind <= NN_RMSPROP; kind++) {
        const struct nn_optim optim = {.kind = (enum nn_optim_kind)kind,
                                       .lr = 0.01,
                                       .momentum = 0.9,
                                       .beta1 = 0.9,
                                       .beta2 = 0.999,
                                       .epsilon = 1e-8,
                                       .weight_decay = 1e-4,
                                       .clip = 1.0};
        fill(4, weights, count);
        fill(5, gradient, count);
        memset(state, 0, 2 * count * sizeof *state);
        for (uint64_t step = 1; step <= 3; step++)
            nn_optim_apply(&optim, model, step, 7, weights, gradient, state);
        add(prints, weights, count * sizeof *weights);
    }
    nn_model_free(model);
    return 0;
}

static int print_ops(struct prints *prints)
{
    float *a = nn_floats(TEST_FLOATS);
    float *b = nn_floats(TEST_FLOATS);
    float *c = nn_floats(TEST_FLOATS);
    int err = NN_ENOMEM;

    if (a == NULL || b == NULL || c == NULL)
        goto out;
    err = print_optimisers(prints, a, b, c);
    init_normal(&(struct init_stream){.seed = seed_test}, 1.0, a, TEST_FLOATS);
    add(prints, a, TEST_FLOATS * sizeof *a);
out:
    nn_floats_free(a);
    nn_floats_free(b);
    nn_floats_free(c);
    return err;
}

void fingerprint_samples(const struct nn_model *model, size_t count, float *x, uint32_t *labels)
{
    fill(6, x, count * model->inputs);
    for (size_t i = 0; i < count; i++)
        labels[i] = (uint32_t)(i % model->outputs);
}

/* One leaf of samples that nobody has to send. */
static int print_leaf(struct prints *prints, const struct nn_model *model, uint64_t seed,
                      size_t leaf)
{
    struct nn_scratch *scratch = NULL;
    float *weights = nn_floats(model->parameters);
    float *gradient = nn_floats(model->parameters);
    float *x = nn_floats(leaf * model->inputs);
    uint32_t *labels = calloc(leaf, sizeof *labels);
    struct nn_result result;
    int err = NN_ENOMEM;

    if (weights == NULL || gradient == NULL || x == NULL || labels == NULL)
        goto out;
    err = nn_scratch_open(&scratch, model, leaf);
    if (err < 0)
        goto out;
    nn_model_init(model, seed, weights);
    fingerprint_samples(model, leaf, x, labels);
    nn_gradient(scratch, weights, &(struct nn_batch){.x = x, .labels = labels, .count = leaf},
                gradient, &result);
    add(prints, weights, model->parameters * sizeof *weights);
    add(prints, gradient, model->parameters * sizeof *gradient);
    add(prints, &result.loss, sizeof result.loss);
out:
    nn_scratch_free(scratch);
    nn_floats_free(weights);
    nn_floats_free(gradient);
    nn_floats_free(x);
    free(labels);
    return err;
}

/* A node has its fingerprint before the run's constants, so this one makes up its own. */
static int print_tuned_leaf(struct prints *prints, const struct nn_model *model, uint64_t seed,
                            size_t leaf)
{
    struct nn_model *copy = malloc(sizeof *copy);
    float *whole = nn_floats(model->whole->parameters);
    float *constants = nn_floats(nn_model_constants(model));
    int err = NN_ENOMEM;

    if (copy != NULL && whole != NULL && constants != NULL) {
        nn_model_init(model->whole, seed, whole);
        nn_model_split(model, whole, NULL, constants);
        for (size_t i = 0; i < model->weighted_classes; i++)
            constants[model->frozen + i] = 0.3f * (float)(1 + i % 5);
        *copy = *model;
        copy->constants = constants;
        err = print_leaf(prints, copy, seed, leaf);
    }
    nn_floats_free(constants);
    nn_floats_free(whole);
    free(copy);
    return err;
}

/* Every kind of layer, with every loss. */
static int print_layers(struct prints *prints)
{
    static const struct nn_layer layers[] = {
        {.kind = NN_CONV, .units = 3, .kernel = {1, 1}},
        {.kind = NN_NORMALIZE,
         .units = 3,
         .mean = {0.1f, -0.2f, 0.3f},
         .deviation = {0.7f, 1.3f, 0.2f}},
        {.kind = NN_CONV, .units = 6, .kernel = {3, 3}, .pad = {1, 1}, .groups = 3},
        {.kind = NN_BATCH_NORM},
        {.kind = NN_RELU},
        {.kind = NN_MAX_POOL, .kernel = {3, 3}, .stride = {2, 2}, .pad = {1, 1}, .name = "a"},
        {.kind = NN_LEAKY_RELU},
        {.kind = NN_GELU},
        {.kind = NN_ADD, .with = "a"},
        {.kind = NN_SILU},
        {.kind = NN_CONCAT, .with = "a"},
        {.kind = NN_AVG_POOL, .kernel = {2, 2}},
        {.kind = NN_LAYER_NORM},
        {.kind = NN_TANH},
        {.kind = NN_DROPOUT, .value = 0.3},
        {.kind = NN_SIGMOID},
        {.kind = NN_GLOBAL_POOL},
        {.kind = NN_FLATTEN},
        {.kind = NN_DENSE, .units = TEST_CLASSES},
        {.kind = NN_SOFTMAX},
    };
    struct nn_description description = {
        .input = {3, 9, 11}, .layers = layers, .count = sizeof layers / sizeof layers[0]};
    uint32_t kinds = 0;
    int err = 0;

    for (size_t i = 0; i < description.count; i++)
        kinds |= 1u << layers[i].kind;
    assert(kinds == (1u << NN_KINDS) - 1);
    for (int kind = 0; err == 0 && kind < NN_LOSSES; kind++) {
        const bool has_number = kind == NN_CROSS_ENTROPY || kind == NN_HUBER;
        struct nn_model *model;

        description.loss = (struct nn_loss){(enum nn_loss_kind)kind, has_number ? 0.1 : 0.0};
        err = nn_model_build(&model, &description, NULL);
        if (err == 0) {
            err = print_leaf(prints, model, seed_test, TEST_LEAF);
            nn_model_free(model);
        }
    }
    return err;
}

int nn_fingerprint(const struct nn_model *model, uint64_t seed, size_t leaf, uint64_t *out)
{
    struct prints prints = {.count = 0};
    int err = print_ops(&prints);

    if (err == 0)
        err = print_layers(&prints);
    if (err == 0)
        err = (model->whole ? print_tuned_leaf : print_leaf)(&prints, model, seed, leaf);
    if (err == 0)
        *out = nn_hash64(prints.hashes, prints.count * sizeof prints.hashes[0]);
    return err;
}
