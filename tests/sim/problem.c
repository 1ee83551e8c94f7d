/* SPDX-License-Identifier: MIT */
#include "problem.h"

#include "oracle.h"
#include "plan.h"

#include <train/optimizers.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum { COLUMNS = 4, INPUTS = 12, WIDE_INPUTS = 1024, CLASSES = 3, TEST_SAMPLES = 300, RUN_ID = 7 };

/* PROBLEM_STOPS has epochs enough for this to end it. */
static const struct best_config stop = {.metric = BEST_TEST_LOSS, .patience = 2, .min_delta = 0.25};

struct kind {
    const char *model;
    uint64_t samples;
    uint32_t batch, leaf, epochs;
    bool drop_last;
    enum nn_optim_kind optim;
    uint32_t workers, sync_every; /* rounds; workers 0: none */
};

static const char small_model[] =
    "{\"input\":[12],\"layers\":[{\"dense\":5},\"tanh\",{\"dense\":3}],\"loss\":\"cross_entropy\"}";

static const char join_model[] =
    "{\"input\":[12],\"layers\":[{\"dense\":160},\"relu\",{\"dense\":160},\"relu\",{\"dense\":3}],"
    "\"loss\":\"cross_entropy\"}";

static const char zones_model[] = "{\"input\":[12],\"layers\":[{\"dense\":4000},\"relu\",{"
                                  "\"dense\":3}],\"loss\":\"cross_entropy\"}";

static const char wide_model[] = "{\"input\":[1024],\"layers\":[{\"dense\":16},\"tanh\",{"
                                 "\"dense\":3}],\"loss\":\"cross_entropy\"}";

static const struct strategy_settings strategies[PROBLEMS_ALL] = {
    [PROBLEM_INT8] = {.codec = CODEC_INT8, .workers = 5},
    [PROBLEM_TOPK] = {.codec = CODEC_TOPK, .topk = 0.25, .workers = 3},
    [PROBLEM_KEEP] = {.kind = STRATEGY_LOCAL,
                      .codec = CODEC_BF16,
                      .workers = 4,
                      .period = 2,
                      .keeps_inner = true,
                      .nesterov = true,
                      .outer_lr = 0.75},
    [PROBLEM_OVERLAP] = {.kind = STRATEGY_LOCAL,
                         .codec = CODEC_TOPK,
                         .topk = 0.25,
                         .workers = 3,
                         .period = 2,
                         .keeps_inner = true,
                         .overlap = true},
    [PROBLEM_PERIOD] = {.kind = STRATEGY_LOCAL, .codec = CODEC_F16, .workers = 4},
    [PROBLEM_SSP] = {.kind = STRATEGY_SSP, .servers = 2, .staleness = 1},
    [PROBLEM_ASYNC] = {.kind = STRATEGY_ASYNC, .codec = CODEC_TOPK, .topk = 0.25, .servers = 3},
    [PROBLEM_SWITCH] = {.kind = STRATEGY_SWITCH, .servers = 1, .staleness = 2},
    [PROBLEM_AUTO] = {.kind = STRATEGY_AUTO,
                      .codec = STRATEGY_CODEC_AUTO,
                      .topk = 0.25,
                      .keeps_inner = true,
                      .overlap = true},
    /* More workers than parameters, and than the last batch has samples. */
    [PROBLEM_MANY_GRADIENTS] = {.codec = CODEC_TOPK, .topk = 0.25, .workers = 90},
    [PROBLEM_MANY_DELTAS] = {.kind = STRATEGY_LOCAL,
                             .codec = CODEC_INT8,
                             .workers = 70,
                             .period = 2,
                             .keeps_inner = true,
                             .overlap = true},
    [PROBLEM_MANY_CHOSEN] = {.codec = CODEC_BF16},
    [PROBLEM_JOIN_BF16] = {.codec = CODEC_BF16, .workers = 6},
    [PROBLEM_JOIN_INT8] = {.codec = CODEC_INT8, .workers = 3},
    [PROBLEM_JOIN_TOPK] = {.codec = CODEC_TOPK, .topk = 0.02, .workers = 6},
    [PROBLEM_JOIN_KEEP] = {.kind = STRATEGY_LOCAL,
                           .codec = CODEC_INT8,
                           .workers = 6,
                           .period = 2,
                           .keeps_inner = true},
    [PROBLEM_JOIN_OVERLAP] =
        {.kind = STRATEGY_LOCAL, .codec = CODEC_INT8, .workers = 3, .period = 2, .overlap = true},
    [PROBLEM_JOIN_ALL] = {.kind = STRATEGY_LOCAL,
                          .codec = CODEC_TOPK,
                          .topk = 0.02,
                          .workers = 3,
                          .period = 2,
                          .keeps_inner = true,
                          .overlap = true},
    [PROBLEM_JOIN_PERIOD] = {.kind = STRATEGY_LOCAL, .codec = CODEC_F16},
    [PROBLEM_JOIN_AUTO] = {.kind = STRATEGY_AUTO,
                           .codec = STRATEGY_CODEC_AUTO,
                           .topk = 0.02,
                           .keeps_inner = true,
                           .overlap = true},
    [PROBLEM_ZONES_ROUNDS] = {.kind = STRATEGY_LOCAL,
                              .codec = CODEC_F16,
                              .workers = 8,
                              .period = 2},
    [PROBLEM_CARDS_AUTO] = {.kind = STRATEGY_AUTO,
                            .codec = STRATEGY_CODEC_AUTO,
                            .topk = 0.02,
                            .keeps_inner = true,
                            .overlap = true},
    [PROBLEM_SMALL_AUTO] = {.kind = STRATEGY_AUTO,
                            .codec = STRATEGY_CODEC_AUTO,
                            .topk = 0.02,
                            .keeps_inner = true,
                            .overlap = true},
};

/* Batches that leaves divide and do not, odd and prime sample counts, trees of 1 to 11 leaves. */
static const struct kind kinds[PROBLEMS_ALL] = {
    {"{\"input\":[12],\"layers\":[{\"dense\":7},\"relu\",{\"dense\":3}],\"loss\":\"cross_"
     "entropy\"}",
     96, 16, 2, 1, false, NN_SGD, 0, 0},
    {"{\"input\":[12],\"layers\":[{\"dense\":7},\"sigmoid\",{\"dense\":3}],\"loss\":\"mse\"}", 61,
     16, 4, 1, false, NN_MOMENTUM, 0, 0},
    {"{\"input\":[12],\"layers\":[{\"dense\":5},\"tanh\",{\"dense\":3}],\"loss\":\"cross_"
     "entropy\"}",
     53, 9, 2, 1, false, NN_ADAM, 0, 0},
    {"{\"input\":[12],\"layers\":[{\"dense\":3}],\"loss\":\"cross_entropy\"}", 47, 11, 1, 1, false,
     NN_SGD, 0, 0},
    {"{\"input\":[12],\"layers\":[{\"dense\":9},\"relu\",{\"dense\":9},\"relu\",{\"dense\":3}],"
     "\"loss\":\"cross_entropy\"}",
     64, 32, 4, 2, false, NN_ADAM, 0, 0},
    {"{\"input\":[12],\"layers\":[{\"dense\":7},\"relu\",{\"dense\":3}],\"loss\":\"cross_"
     "entropy\"}",
     37, 8, 8, 6, true, NN_MOMENTUM, 0, 0},
    /* 29 000 parameters: the gradient and the state take several messages. */
    {"{\"input\":[12],\"layers\":[{\"dense\":160},\"relu\",{\"dense\":160},\"relu\",{\"dense\":3}],"
     "\"loss\":\"cross_entropy\"}",
     30, 15, 3, 1, false, NN_SGD, 0, 0},
    {"{\"input\":[12],\"layers\":[{\"dense\":6},\"relu\",{\"dense\":3}],\"loss\":\"cross_"
     "entropy\"}",
     1, 16, 2, 3, false, NN_SGD, 0, 0},
    /* Rounds: more workers than batches, fewer, and more than the last round has samples. */
    {"{\"input\":[12],\"layers\":[{\"dense\":7},\"relu\",{\"dense\":3}],\"loss\":\"cross_"
     "entropy\"}",
     97, 12, 2, 2, false, NN_ADAM, 5, 3},
    {"{\"input\":[12],\"layers\":[{\"dense\":160},\"relu\",{\"dense\":160},\"relu\",{\"dense\":3}],"
     "\"loss\":\"cross_entropy\"}",
     61, 8, 3, 1, true, NN_MOMENTUM, 3, 2},
    {"{\"input\":[12],\"layers\":[{\"dense\":6},\"tanh\",{\"dense\":3}],\"loss\":\"mse\"}", 67, 16,
     4, 2, false, NN_SGD, 7, 2},
    /* The convolution gets a bucket of its own, and the other bucket has several chunks. */
    {"{\"input\":[1,3,4],\"layers\":[{\"conv\":8,\"kernel\":3,\"pad\":1},\"tanh\",{\"conv\":12,"
     "\"kernel\":3,\"pad\":1},\"tanh\",{\"dense\":120},\"tanh\",{\"dense\":3}],\"loss\":\"cross_"
     "entropy\"}",
     45, 14, 2, 1, false, NN_MOMENTUM, 0, 0},
    {"{\"input\":[12],\"layers\":[{\"dense\":3}],\"loss\":\"cross_entropy\"}", 960, 32, 1, 4, false,
     NN_MOMENTUM, 0, 0},
    {"{\"input\":[12],\"layers\":[{\"dense\":3}],\"loss\":\"cross_entropy\"}", 8192, 1024, 1, 1,
     false, NN_MOMENTUM, 0, 0},
    {"{\"input\":[12],\"layers\":[{\"dense\":260},\"relu\",{\"dense\":3}],\"loss\":\"mse\"}", 64,
     32, 1, 1, false, NN_SGD, 0, 0},
    {"{\"input\":[12],\"layers\":[{\"dense\":3}],\"loss\":\"mse\"}", 128, 16, 1, 1, false,
     NN_MOMENTUM, 0, 0},
    [PROBLEM_BULK] =
        {"{\"input\":[12],\"layers\":[{\"dense\":540},\"relu\",{\"dense\":3}],\"loss\":\"mse\"}",
         1920, 16, 1, 1, false, NN_MOMENTUM, 0, 0},
    [PROBLEM_INT8] = {small_model, 38, 12, 2, 3, false, NN_MOMENTUM, 0, 0},
    [PROBLEM_TOPK] = {small_model, 37, 12, 2, 6, false, NN_ADAM, 0, 0},
    [PROBLEM_KEEP] = {small_model, 50, 12, 2, 3, false, NN_ADAM, 4, 2},
    [PROBLEM_OVERLAP] = {small_model, 73, 12, 2, 3, false, NN_MOMENTUM, 3, 2},
    [PROBLEM_PERIOD] = {small_model, 97, 8, 2, 3, false, NN_ADAM, 0, 0},
    [PROBLEM_SSP] = {small_model, 97, 4, 2, 3, false, NN_ADAM, 0, 0},
    [PROBLEM_ASYNC] = {small_model, 61, 4, 2, 3, false, NN_MOMENTUM, 0, 0},
    [PROBLEM_SWITCH] = {small_model, 161, 8, 2, 4, false, NN_ADAM, 0, 0},
    [PROBLEM_AUTO] = {small_model, 241, 8, 2, 3, false, NN_ADAM, 0, 0},
    [PROBLEM_MANY_GRADIENTS] = {small_model, 130, 100, 2, 2, false, NN_MOMENTUM, 0, 0},
    [PROBLEM_MANY_DELTAS] = {small_model, 290, 75, 2, 2, false, NN_ADAM, 70, 2},
    [PROBLEM_MANY_CHOSEN] = {small_model, 150, 75, 2, 2, false, NN_SGD, 0, 0},

    {"{\"input\":[12],\"layers\":[{\"dense\":168},\"relu\",{\"dense\":180},\"relu\",{\"dense\":3}],"
     "\"loss\":\"cross_entropy\"}",
     10240, 1024, 1, 1, false, NN_SGD, 0, 0},
    [PROBLEM_JOIN_BF16] = {join_model, 144, 6, 6, 1, false, NN_ADAM, 0, 0},
    [PROBLEM_JOIN_INT8] = {join_model, 180, 6, 6, 1, false, NN_ADAM, 0, 0},
    [PROBLEM_JOIN_TOPK] = {join_model, 240, 6, 6, 1, false, NN_ADAM, 0, 0},
    [PROBLEM_JOIN_KEEP] = {join_model, 360, 6, 1, 1, false, NN_ADAM, 6, 2},
    [PROBLEM_JOIN_OVERLAP] = {join_model, 360, 6, 6, 1, false, NN_MOMENTUM, 3, 2},
    [PROBLEM_JOIN_ALL] = {join_model, 480, 6, 6, 1, false, NN_ADAM, 3, 2},
    [PROBLEM_JOIN_PERIOD] = {join_model, 720, 6, 1, 1, false, NN_MOMENTUM, 0, 0},
    [PROBLEM_JOIN_AUTO] = {join_model, 720, 6, 1, 1, false, NN_ADAM, 0, 0},
    [PROBLEM_ZONES] = {zones_model, 256, 16, 1, 1, false, NN_SGD, 0, 0},
    [PROBLEM_ZONES_ROUNDS] = {zones_model, 64, 8, 1, 1, false, NN_SGD, 8, 2},
    [PROBLEM_SMALL] = {wide_model, 1200, 12, 3, 16, false, NN_ADAM, 0, 0},
    [PROBLEM_SMALL_AUTO] = {wide_model, 1200, 12, 3, 16, false, NN_ADAM, 0, 0},
    [PROBLEM_CARDS] = {small_model, 6400, 16, 1, 4, false, NN_ADAM, 0, 0},
    [PROBLEM_CARDS_ROUNDS] = {small_model, 6400, 16, 1, 4, false, NN_ADAM, 8, 8},
    [PROBLEM_CARDS_AUTO] = {small_model, 6400, 16, 1, 4, false, NN_ADAM, 0, 0},
};

static void put_be(FILE *file, uint32_t value)
{
    for (int shift = 24; shift >= 0; shift -= 8)
        fputc((int)(value >> shift & 0xff), file);
}

static uint32_t inputs_of(uint32_t idx)
{
    return kinds[idx].model == wide_model ? WIDE_INPUTS : INPUTS;
}

/* A class shifts where the bright bytes are, so there is something to learn. */
static void write_set(const char *images, const char *labels, uint32_t inputs, uint64_t count,
                      uint64_t seed)
{
    FILE *x = fopen(images, "wb");
    FILE *y = fopen(labels, "wb");

    assert(x);
    assert(y);
    put_be(x, 0x803);
    put_be(x, (uint32_t)count);
    put_be(x, inputs / COLUMNS);
    put_be(x, COLUMNS);
    put_be(y, 0x801);
    put_be(y, (uint32_t)count);
    for (uint64_t i = 0; i < count; i++) {
        uint32_t label = (uint32_t)(plan_random(&seed) % CLASSES);

        fputc((int)label, y);
        for (uint32_t k = 0; k < inputs; k++)
            fputc((int)(plan_random(&seed) % 128 + (k % CLASSES == label ? 100 : 0)), x);
    }
    fclose(x);
    fclose(y);
}

static struct nn_dataset *make_set(const char *dir, const char *name, uint32_t inputs,
                                   uint64_t count, uint64_t seed, struct body_set *body)
{
    char images[512];
    char labels[512];
    struct nn_dataset *data;
    struct nn_digest digest;
    struct nn_error error;

    snprintf(images, sizeof images, "%s/%s-images", dir, name);
    snprintf(labels, sizeof labels, "%s/%s-labels", dir, name);
    write_set(images, labels, inputs, count, seed);
    if (nn_dataset_read(&data, images, labels, 0, CLASSES, &error) < 0) {
        fprintf(stderr, "%s\n", error.text);
        abort();
    }
    digest = nn_dataset_digest(data);
    memcpy(body->digest, digest.bytes, sizeof body->digest);
    body->count = count;
    body->sample_bytes = (uint32_t)nn_dataset_sample_bytes(data);
    /* Only a node with --data finds it. */
    snprintf(body->images, sizeof body->images, "/nowhere/%s-images", name);
    snprintf(body->labels, sizeof body->labels, "/nowhere/%s-labels", name);
    return data;
}

/* ---------- a problem ---------- */

static struct body_optim optim_of(enum nn_optim_kind kind)
{
    struct body_optim optim = {.optimizer = (uint8_t)kind,
                               .lr = kind == NN_ADAM ? 0.01 : 0.1,
                               .momentum = 0.9,
                               .beta1 = 0.9,
                               .beta2 = 0.999,
                               .epsilon = 1e-8};

    return optim;
}

static void make_welcome(struct problem *problem, struct body_welcome *welcome,
                         const struct kind *kind)
{
    const struct coord_config *coord = &problem->coord;

    welcome->parameters = nn_model_parameters(problem->model);
    welcome->seed = coord->seed;
    welcome->epochs = kind->epochs;
    welcome->batch = kind->batch;
    welcome->leaf = kind->leaf;
    welcome->eval_leaf = SCHEDULE_EVAL_LEAF;
    welcome->drop_last = kind->drop_last;
    welcome->keeps_best = coord->stop.metric != BEST_NONE;
    welcome->strategy = coord->strategy;
    if (kind->workers > 0 || coord->strategy.kind == STRATEGY_LOCAL)
        welcome->rounds =
            (struct body_rounds){kind->workers, kind->sync_every, coord->optim.momentum};
    welcome->model = kind->model;
    welcome->model_len = (uint32_t)strlen(kind->model);
    problem->welcome = malloc(BODY_MAX);
    assert(problem->welcome);
    problem->coord.welcome_len = body_welcome_encode(welcome, problem->welcome);
    problem->coord.welcome = problem->welcome;
}

static void set_strategy(struct problem *problem, const struct strategy_settings *settings)
{
    struct coord_config *coord = &problem->coord;
    const struct mode fixed = {.exchange = settings->kind == STRATEGY_LOCAL ? EXCHANGE_DELTAS
                                                                            : EXCHANGE_GRADIENTS,
                               .codec = (uint8_t)settings->codec,
                               .workers = (uint16_t)settings->workers,
                               .batch_scale = 1,
                               .period = 1};

    coord->strategy = *settings;
    coord->switching = (struct switch_config){.window = 8, .threshold = 0.3};
    coord->rate_scales = problem->local.kind == NN_ADAM;
    coord->learning.stale_workers_max = STRATEGY_SERVED_MAX;
    coord->inner_vectors = nn_optim_vectors(&problem->local);
    if (coord->schedule.workers > 0 || settings->kind == STRATEGY_LOCAL) {
        coord->optim = (struct nn_optim){.kind = settings->nesterov ? NN_NESTEROV : NN_MOMENTUM,
                                         .lr = settings->nesterov ? settings->outer_lr : 1,
                                         .momentum = 0.25};
    }
    if (!strategy_is_plain(settings) && !strategy_is_adaptive(settings))
        for (size_t i = 0; i < PROBLEM_STEPS_MAX; i++)
            problem->notes[i].mode = fixed;
}

void problem_open(struct problem *problem, uint32_t idx, const char *dir)
{
    const struct kind *kind = &kinds[idx];
    static struct body_welcome welcome;
    struct coord_config *coord = &problem->coord;
    struct nn_error error;
    char name[32];

    memset(problem, 0, sizeof *problem);
    memset(&welcome, 0, sizeof welcome);
    if (nn_model_open(&problem->model, kind->model, strlen(kind->model), &error) < 0) {
        fprintf(stderr, "%s: %s\n", error.key, error.text);
        abort();
    }
    snprintf(name, sizeof name, "train%u", (unsigned)idx);
    problem->train = make_set(dir, name, inputs_of(idx), kind->samples, 100 + idx, &welcome.train);
    snprintf(name, sizeof name, "test%u", (unsigned)idx);
    problem->test = make_set(dir, name, inputs_of(idx), TEST_SAMPLES, 200 + idx, &welcome.test);
    welcome.scale = 1.0 / 255;
    welcome.mean = 0.25;
    welcome.deviation = 0.5;
    coord->lifecycle.members.run_id = RUN_ID;
    coord->model = problem->model;
    coord->train = problem->train;
    coord->test = problem->test;
    coord->schedule = (struct schedule){.samples = kind->samples,
                                        .batch = kind->batch,
                                        .leaf = kind->leaf,
                                        .epochs = kind->epochs,
                                        .drop_last = kind->drop_last,
                                        .workers = kind->workers,
                                        .sync_every = kind->sync_every};
    welcome.optim = optim_of(kind->optim);
    if (idx == PROBLEM_STILL)
        welcome.optim.lr = 1e-60;
    problem->local = optimizer_of(&welcome.optim, &coord->schedule);
    coord->optim = problem->local;
    set_strategy(problem, &strategies[idx]);
    if (idx == PROBLEM_STOPS || idx == PROBLEM_TOPK ||
        (idx > PROBLEM_CURVE && idx < PROBLEM_JOIN_AUTO))
        coord->stop = stop;
    coord->seed = 1000 + idx;
    if (nn_fingerprint(problem->model, coord->seed, kind->leaf, &coord->fingerprint) < 0)
        abort();
    make_welcome(problem, &welcome, kind);
    problem->normalize = (struct nn_normalize){welcome.scale, welcome.mean, welcome.deviation};
    oracle_run(problem);
}

void problem_write_others(uint32_t idx, const char *dir)
{
    char images[512];
    char labels[512];

    for (int set = 0; set < 2; set++) {
        snprintf(images, sizeof images, "%s/%s%u-images", dir, set ? "test" : "train",
                 (unsigned)idx);
        snprintf(labels, sizeof labels, "%s/%s%u-labels", dir, set ? "test" : "train",
                 (unsigned)idx);
        write_set(images, labels, inputs_of(idx), set ? TEST_SAMPLES : kinds[idx].samples,
                  300 + idx);
    }
}

void problem_close(struct problem *problem)
{
    free(problem->welcome);
    nn_floats_free(problem->weights);
    nn_dataset_free(problem->train);
    nn_dataset_free(problem->test);
    nn_model_free(problem->model);
}
