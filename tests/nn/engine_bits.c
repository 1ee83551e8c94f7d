/* SPDX-License-Identifier: MIT */
/*
 * The bits of gradients and outputs, on shapes that reach every blocking and fusion path.  The
 * expected hashes come from earlier kernels (commits 564f708, 6b54c4c and 0f4c96c), or for fast
 * math and bfloat16 from those of release 0.9.0.  Each case also runs with its layers split into
 * parts, and evaluates in slices.  It needs no test library, so that it can be cross-compiled.
 */
#include "backward_threads.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { SAMPLES_MAX = 80 };

static const struct example {
    const char *input, *layers;
    size_t samples;
    uint64_t hash;
} examples[] = {
#define RESIDUAL                                                                                   \
    "{'conv':28,'kernel':3,'pad':1},{'max_pool':2},'batch_norm',{'relu':true,'name':'a'},"         \
    "{'conv':17,'kernel':1},'batch_norm','relu',{'conv':28,'kernel':3,'pad':1},'batch_norm',"      \
    "{'add':'a'},{'relu':true,'name':'b'},{'conv':28,'kernel':1},'relu','batch_norm','tanh',"      \
    "{'add':'b'}"
#define STRIDED                                                                                    \
    "{'conv':34,'kernel':5,'stride':[1,2],'pad':3},{'max_pool':3,'stride':1,'pad':1,'name':'a'},"  \
    "{'conv':36,'kernel':3,'stride':2,'pad':1,'groups':2,'name':'b'},"                             \
    "{'conv':36,'kernel':1,'stride':2,'from':'a'},'batch_norm',{'add':'b'}"
#define SHORTCUTS                                                                                  \
    "{'conv':32,'kernel':3,'pad':1},'batch_norm','relu',{'max_pool':3,'stride':2,'pad':1,'name':'" \
    "a'},"                                                                                         \
    "{'conv':32,'kernel':3,'pad':1},'batch_norm',{'add':'a'},{'relu':true,'name':'b'},"            \
    "{'conv':5,'kernel':1},{'conv':32,'kernel':1},'batch_norm',{'add':'b'},{'relu':true,'name':'"  \
    "c'},"                                                                                         \
    "{'conv':34,'kernel':3,'stride':2,'pad':1},{'batch_norm':true,'name':'d'},"                    \
    "{'conv':34,'kernel':1,'stride':2,'from':'c'},'batch_norm',{'add':'d'},'relu'"
#define GATED(channels)                                                                            \
    "{'conv':" #channels ",'kernel':1,'name':'a'},'tanh','batch_norm',{'add':'a'},'relu',"         \
    "{'conv':64,'kernel':[1,2],'pad':[0,1]}"
#define DEPTHWISE                                                                                  \
    "{'conv':21,'kernel':1,'name':'a'},'tanh','batch_norm',{'add':'a'},{'relu':true,'name':'b'},"  \
    "{'conv':21,'kernel':3,'pad':1,'groups':21},'batch_norm',{'add':'b'},'relu',"                  \
    "{'conv':21,'kernel':5,'pad':2,'groups':21},'relu',{'conv':42,'kernel':3,'groups':7},"         \
    "{'max_pool':2},{'conv':42,'kernel':3,'stride':2,'pad':1,'groups':42}"
#define WIDE  "{'conv':33,'kernel':1},{'conv':100,'kernel':3,'pad':1}"
#define DENSE "{'dense':290},'relu',{'dense':270},'relu'"
    {"[2,9,8]", RESIDUAL, 1, 0x7702783213e72326},
    {"[2,9,8]", RESIDUAL, 7, 0x4d5a4d9438c44d6f},
    {"[2,9,8]", RESIDUAL, 32, 0x39f1c915af46d40d},
    {"[1,6,7]", STRIDED, 3, 0x7d1f3674581d458c},
    {"[1,6,7]", STRIDED, 32, 0x0eba4c4fb1ed184d},
    {"[1,4,3]", WIDE, 32, 0x49332e0cfa7e489b},
    {"[1,7,7]", WIDE, 8, 0xa32c1540102a97d9},
    {"[33,18,17]", "{'conv':26,'kernel':[2,1],'pad':[1,0]},{'conv':40,'kernel':1},'batch_norm'", 8,
     0xc07bddca48f2aa46},
    {"[50,12,11]", "{'conv':70,'kernel':1},{'avg_pool':3,'stride':2,'pad':1}", 9,
     0x93f8449b08eb4e2a},
    {"[33,35,5]", "{'conv':26,'kernel':1,'stride':[1,2]},{'max_pool':3,'stride':2,'pad':1}", 17,
     0x17d6394a991bf769},
    {"[2,9,6]", SHORTCUTS, 8, 0x44c411e0170202a5},
    {"[2,5,6]", SHORTCUTS, 11, 0x7a22ae8b744daca8},
    {"[1,9,7]", GATED(32), 9, 0x39cd7c012ac81e74},
    {"[1,2,2]", GATED(266), 8, 0xcd13def02dd8a782},
    {"[64,5,4]", "{'conv':66,'kernel':[2,3],'stride':[1,2],'pad':1,'groups':2},{'max_pool':2}", 12,
     0x486c02906549a9d5},
    {"[1,14,13]", DEPTHWISE, 9, 0xac165c1319013542},
    {"[1,9,8]", DEPTHWISE, 32, 0xe6978e2b87355037},
    {"[300]", DENSE, 1, 0x2357c0cf7090208c},
    {"[300]", DENSE, 21, 0xcfc40cc94a285c20},
    {"[300]", DENSE, 80, 0xf3a38dd70799bf14},
};

static const struct example fast_examples[] = {
#define BLOCKED "{'conv':97,'kernel':1},{'conv':100,'kernel':3,'pad':[2,1]},'tanh'"
    {"[2,9,8]", RESIDUAL, 1, 0x0158cc664c7d446e},
    {"[2,11,14]", RESIDUAL, 7, 0xa635c84f92a8cf38},
    {"[2,9,8]", RESIDUAL, 32, 0xf71d99e534e6d82b},
    {"[17,7,9]",
     "{'conv':50,'kernel':3,'pad':1},{'max_pool':2},'relu',{'conv':16,'kernel':3,'pad':1}", 16,
     0x86dd294776a6d337},
    {"[1,5,7]", BLOCKED, 8, 0x2577bde171c25fcd},
    {"[1,3,5]", BLOCKED, 33, 0x064efece85909424},
};

static const struct example bf16_examples[] = {
    {"[2,9,8]", RESIDUAL, 7, 0x107cdaafa281a5a2},   {"[1,6,7]", STRIDED, 3, 0x8c5c5a2b188a004d},
    {"[1,6,7]", STRIDED, 32, 0xe5770a1b9fb7e714},   {"[2,5,6]", SHORTCUTS, 11, 0xe8bb3f51940c4176},
    {"[1,2,2]", GATED(266), 8, 0x51811159bc371e1f}, {"[301]", DENSE, 1, 0x43b73436c5063956},
    {"[301]", DENSE, 21, 0xf8a8419cceda3a48},
};

static struct nn_model *open_model(const struct example *example, const char *math)
{
    struct nn_model *model = NULL;
    char json[1024];

    snprintf(json, sizeof json,
             "{'input':%s,'layers':[%s,'global_pool',{'dense':3}],'loss':'mse','math':'%s'}",
             example->input, example->layers, math);
    for (char *quote = strchr(json, '\''); quote != NULL; quote = strchr(quote, '\''))
        *quote = '"';
    const int err = nn_model_open(&model, json, strlen(json), NULL);

    assert(err == 0);
    return model;
}

static uint64_t hash_of(const struct nn_model *model, size_t samples, const struct nn_pool *pool)
{
    static const uint32_t labels[SAMPLES_MAX] = {1, 2};
    const size_t parameters = nn_model_parameters(model), values = nn_model_inputs(model) * samples;
    float *weights = nn_floats(parameters), *grad = nn_floats(parameters), *x = nn_floats(values);
    const struct nn_batch batch = {.x = x, .labels = labels, .count = samples};
    struct nn_scratch *scratch, *sliced;
    struct nn_result result;
    int err = nn_scratch_open(&scratch, model, samples) |
              nn_scratch_open(&sliced, model, pool ? 5 : samples);

    assert(err == 0);
    nn_model_init(model, 1, weights);
    for (size_t i = 0; i < values; i++)
        x[i] = (float)(i * 7919 % 1009) / 997.0f;
    if (pool != NULL)
        nn_scratch_use_pool(scratch, pool);
    err |= nn_scratch_reserve_evaluation(sliced, samples);
    err |= nn_gradient(scratch, weights, &batch, grad, &result);
    err |= nn_evaluate(sliced, weights, &batch, &result);
    assert(err == 0 && result.finite);
    const uint64_t hash = nn_hash64(grad, parameters * sizeof *grad) ^
                          nn_hash64(nn_outputs(sliced), 3 * samples * sizeof *x) ^
                          nn_hash64(&result.loss, sizeof result.loss);

    nn_scratch_free(scratch);
    nn_scratch_free(sliced);
    nn_floats_free(weights);
    nn_floats_free(grad);
    nn_floats_free(x);
    return hash;
}

static bool is_wrong(const struct example *example, const char *math,
                     const struct nn_pool_config *config)
{
    struct nn_model *model = open_model(example, math);
    struct nn_pool *pool = NULL;
    const int err = nn_pool_open(&pool, model, example->samples, config);
    const uint64_t whole = hash_of(model, example->samples, NULL);
    const uint64_t split = hash_of(model, example->samples, pool);
    const bool wrong = err < 0 || whole != example->hash || split != example->hash;

    if (wrong) {
        printf("%s, %s x %zu: whole 0x%016" PRIx64 ", split 0x%016" PRIx64 "\n", math,
               example->input, example->samples, whole, split);
    }
    nn_pool_free(pool);
    nn_model_free(model);
    return wrong;
}

int main(void)
{
    size_t splits = 0, wrong = 0;
    const struct nn_pool_config config = backward_threads(&splits);

    nn_thread_init();
    for (size_t i = 0; i < sizeof examples / sizeof *examples; i++)
        wrong += is_wrong(&examples[i], "standard", &config);
    for (size_t i = 0; i < sizeof fast_examples / sizeof *fast_examples; i++)
        wrong += is_wrong(&fast_examples[i], "fast", &config);
    for (size_t i = 0; i < sizeof bf16_examples / sizeof *bf16_examples; i++)
        wrong += is_wrong(&bf16_examples[i], "bf16", &config);
    printf("%s: %zu wrong, %zu loops split\n", nn_isa(), wrong, splits);
    return wrong > 0 || splits == 0;
}
