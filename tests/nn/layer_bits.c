/* SPDX-License-Identifier: MIT */
/*
 * The bits of the layers without products, and of the losses, for leaves that fill vectors in every
 * way.  The expected hashes come from the scalar loops of release 0.8.0.
 * It needs no test library, so that it can be cross-compiled.
 */
#include "backward_threads.h"
#include "nn/src/cpu/ops/loss.h"

#include <assert.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

#define COUNT(array) (sizeof(array) / sizeof *(array))

enum { SAMPLES_MAX = 136, CLASSES_MAX = 2100 };

static const size_t leaves[] = {1, 2, 3, 4, 5, 8, 17, 32, SAMPLES_MAX};

/* A batch norm comes first, so that the layers have to give the gradient by their input. */
static const struct example {
    const char *input, *layers;
    uint64_t hash;
} examples[] = {
    {"[1101]", "{'dropout':0.3}", 0x7669b58cc54bea24},
    {"[37]", "{'dropout':0.9},{'dropout':0.01}", 0x4db8992469244c1a},
    {"[83]", "'gelu','layer_norm','tanh','layer_norm','silu'", 0x3c3b313d558ab5da},
    {"[3,9,11]", "'layer_norm','sigmoid','batch_norm','leaky_relu'", 0x59db1b27e4735141},
    {"[2100]", "'softmax','batch_norm'", 0x610bea95b78170a9},
    {"[3]", "'softmax',{'normalize':{'mean':[0.1,0.2,0.3],'deviation':[0.7,1.3,0.2]}}",
     0x5404ae5324b324ad},
    {"[19,3,3]", "{'tanh':true,'name':'a'},'batch_norm',{'add':'a'},'relu',{'add':'a'},'tanh'",
     0x2dfd125224587089},
    {"[19,9,8]", "'relu',{'max_pool':3,'stride':2,'pad':1}", 0xb3b2ce34d132abdc},
    {"[9,7,13]", "'silu',{'max_pool':2},{'max_pool':[2,3],'stride':1,'pad':[0,1]}",
     0xee5b1aa9f4fdbaa0},
    {"[10,6,9]", "{'avg_pool':3,'stride':1,'pad':1},{'avg_pool':2,'stride':[1,3],'pad':1}",
     0x083e81655316b9e8},
    {"[18,8,6]", "'gelu',{'max_pool':2},{'avg_pool':[2,3]}", 0xa334eaa78789e939},
    {"[17,5,2]", "{'avg_pool':5,'stride':1,'pad':2},'global_pool'", 0xb61b248e15016a74},
};

/* The layers that fast math changes.  These hashes come from its first version. */
static const struct example fast_examples[] = {
    {"[83]", "'tanh','layer_norm','softmax'", 0xac94ce2ec6ed85f4},
    {"[3,9,11]", "'layer_norm',{'tanh':1.7}", 0xe0fee731c24b2aa9},
    {"[333]", "'softmax','batch_norm'", 0x722157e5ad44446f},
    {"[83]", "'gelu','batch_norm','silu',{'sigmoid':2.5}", 0xb5b7643414713fb4},
};

/* By enum nn_loss_kind. */
static const uint64_t loss_hashes[NN_LOSSES] = {0x94c4065ee7cc5371, 0xc018d6675c5ddcda,
                                                0x35f946c3a5be15fa, 0xd2d7bc20487d3771};

static void fold(uint64_t *hash, const void *bytes, size_t len)
{
    const uint64_t both[] = {*hash, nn_hash64(bytes, len)};

    *hash = nn_hash64(both, sizeof both);
}

/* From -scale to scale, with many equal values. */
static float *draw(size_t count, float scale, uint64_t seed)
{
    float *x = nn_floats(count);
    uint32_t words[4];

    assert(x != NULL);
    for (size_t i = 0; i < count; i++) {
        if (i % 4 == 0)
            nn_philox(seed, i, 0, words);
        x[i] = (float)((int)(words[i % 4] % 201) - 100) / 100.0f * scale;
    }
    return x;
}

/* ---------- layers ---------- */

static struct nn_model *open_model(const struct example *example, const char *math)
{
    struct nn_model *model = NULL;
    struct nn_error error;
    char json[1024];

    snprintf(json, sizeof json, "{'input':%s,'layers':['batch_norm',%s],'loss':'mse','math':'%s'}",
             example->input, example->layers, math);
    for (char *quote = strchr(json, '\''); quote != NULL; quote = strchr(quote, '\''))
        *quote = '"';
    if (nn_model_open(&model, json, strlen(json), &error) < 0)
        fprintf(stderr, "%s: %s\n", json, error.text);
    assert(model != NULL);
    return model;
}

static void fold_leaf(uint64_t *hash, const struct nn_model *model, struct nn_scratch *scratch,
                      size_t samples)
{
    const size_t parameters = nn_model_parameters(model);
    const size_t outputs = nn_model_outputs(model) * samples;
    float *weights = draw(parameters, 0.9f, 1), *grad = nn_floats(parameters);
    float *x = draw(nn_model_inputs(model) * samples, 3.0f, 2), *targets = draw(outputs, 1.0f, 3);
    uint64_t ids[SAMPLES_MAX];
    const struct nn_batch batch = {.x = x,
                                   .targets = targets,
                                   .count = samples,
                                   .ids = samples == 5 ? NULL : ids,
                                   .seed = 0x123456789,
                                   .step = 7};
    struct nn_result result;

    for (size_t i = 0; i < parameters; i++)
        weights[i] += 1.0f; /* variances are among them */
    for (size_t i = 0; i < samples; i++)
        ids[i] = (i + 1) * 0x10000007b;
    const int err = nn_gradient(scratch, weights, &batch, grad, &result);

    assert(err == 0 && result.finite);
    fold(hash, grad, parameters * sizeof *grad);
    fold(hash, &result.loss, sizeof result.loss);
    fold(hash, nn_infer(scratch, weights, &batch), outputs * sizeof *x);
    nn_floats_free(weights);
    nn_floats_free(grad);
    nn_floats_free(x);
    nn_floats_free(targets);
}

static uint64_t hash_layers(const struct example *example, const char *math, bool has_threads)
{
    const struct nn_pool_config config = backward_threads(NULL);
    struct nn_model *model = open_model(example, math);
    struct nn_scratch *scratch;
    struct nn_pool *pool;
    uint64_t hash = 0;
    const int err = nn_scratch_open(&scratch, model, SAMPLES_MAX) |
                    nn_pool_open(&pool, model, SAMPLES_MAX, &config);

    assert(err == 0);
    if (has_threads)
        nn_scratch_use_pool(scratch, pool);
    for (size_t i = 0; i < COUNT(leaves); i++)
        fold_leaf(&hash, model, scratch, leaves[i]);
    nn_scratch_free(scratch);
    nn_pool_free(pool);
    nn_model_free(model);
    return hash;
}

/* ---------- losses ---------- */

static void fold_loss(uint64_t *hash, struct nn_loss loss, const struct loss_input *input)
{
    struct nn_result result;

    loss_gradient(&loss, input, &result);
    const uint64_t counts[] = {result.correct, result.finite};

    fold(hash, counts, sizeof counts);
    if (!result.finite)
        return;
    fold(hash, input->delta, input->classes * input->count * sizeof *input->delta);
    fold(hash, &result.loss, sizeof result.loss);
}

static void fold_variants(uint64_t *hash, enum nn_loss_kind kind, size_t classes, size_t count)
{
    static const float not_finite[] = {NAN, INFINITY, -INFINITY};
    const size_t floats = classes * count;
    float *output = draw(floats, count % 2 ? 120.0f : 3.0f, 4), *targets = draw(floats, 1.0f, 5);
    float *weights = draw(CLASSES_MAX, 2.0f, 6), *delta = nn_floats(floats);
    uint32_t labels[SAMPLES_MAX] = {0};
    struct loss_input input = {output, labels, NULL, NULL, count, classes, delta};

    /* Half of the labels are the first of the largest outputs. */
    for (size_t i = 0; i < count; i++) {
        for (uint32_t j = 0; j < classes; j++)
            labels[i] = output[j * count + i] > output[labels[i] * count + i] ? j : labels[i];
        labels[i] = (uint32_t)((labels[i] + i % 2) % classes);
    }
    fold_loss(hash, (struct nn_loss){kind, 0.0}, &input);
    input.class_weights = weights;
    fold_loss(hash, (struct nn_loss){kind, 0.1}, &input);
    input.class_weights = classes == 1 ? weights : NULL;
    input.targets = kind == NN_CROSS_ENTROPY ? NULL : targets;
    fold_loss(hash, (struct nn_loss){kind, 0.3}, &input);
    output[floats / 2] = not_finite[count % COUNT(not_finite)];
    fold_loss(hash, (struct nn_loss){kind, 0.0}, &input);
    nn_floats_free(output);
    nn_floats_free(targets);
    nn_floats_free(weights);
    nn_floats_free(delta);
}

static uint64_t hash_loss(enum nn_loss_kind kind)
{
    uint64_t hash = 0;

    for (size_t i = 0; i < COUNT(leaves); i++) {
        fold_variants(&hash, kind, 1, leaves[i]);
        fold_variants(&hash, kind, 10, leaves[i]);
        fold_variants(&hash, kind, CLASSES_MAX / leaves[i] + (i > 0 ? 41 : 0), leaves[i]);
    }
    return hash;
}

static bool is_wrong(const char *name, uint64_t got, uint64_t expected)
{
    if (got != expected)
        printf("%s: 0x%016" PRIx64 ", not 0x%016" PRIx64 "\n", name, got, expected);
    return got != expected;
}

int main(void)
{
    size_t wrong = 0;

    nn_thread_init();
    for (const struct example *e = examples; e < examples + COUNT(examples); e++) {
        wrong += is_wrong(e->layers, hash_layers(e, "standard", false), e->hash) ||
                 is_wrong(e->layers, hash_layers(e, "standard", true), e->hash);
    }
    for (const struct example *e = fast_examples; e < fast_examples + COUNT(fast_examples); e++)
        wrong += is_wrong(e->layers, hash_layers(e, "fast", true), e->hash);
    for (int kind = 0; kind < NN_LOSSES; kind++)
        wrong += is_wrong("a loss", hash_loss((enum nn_loss_kind)kind), loss_hashes[kind]);
    printf("%s: %zu wrong\n", nn_isa(), wrong);
    return wrong > 0;
}
