/* SPDX-License-Identifier: MIT */
#include "problem.h"

#include <cluster/util/text.h>

#include <check.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

struct nn_dataset *problem_set(uint64_t count, uint64_t seed)
{
    struct nn_dataset *data;
    uint8_t sample[NODE_INPUTS + 4] = {0};

    ck_assert_int_eq(nn_dataset_open(&data, count, sizeof sample, NN_U8, 0), 0);
    for (uint64_t id = 0; id < count; id++) {
        uint32_t words[4];
        uint32_t sum = 0;

        for (uint32_t i = 0; i < NODE_INPUTS; i++) {
            nn_philox(seed, id, i, words);
            sample[i] = (uint8_t)words[0];
            sum += sample[i];
        }
        sample[NODE_INPUTS] = (uint8_t)(sum / 64 % 5);
        nn_dataset_put(data, id, sample);
    }
    return data;
}

static void describe(struct body_set *out, const struct nn_dataset *data, uint8_t name)
{
    /* The data sets have no files: their names are digest enough. */
    memset(out->digest, name, sizeof out->digest);
    out->count = nn_dataset_count(data);
    out->sample_bytes = (uint32_t)nn_dataset_sample_bytes(data);
    text_format(out->images, sizeof out->images, "/nowhere/images-%u", name);
    text_format(out->labels, sizeof out->labels, "/nowhere/labels-%u", name);
}

void problem_open(struct problem *problem, const struct problem_config *config)
{
    struct nn_error error = {.key = ""};
    struct body_welcome welcome = {.seed = 7};
    char model[256];

    nn_thread_init();
    text_format(model, sizeof model,
                "{\"input\": [%d], \"layers\": [{\"dense\": %" PRIu32
                "}, \"relu\", {\"dense\": 5}], \"loss\": \"cross_entropy\"}",
                NODE_INPUTS, config->hidden);
    ck_assert_msg(nn_model_open(&problem->model, model, strlen(model), &error) == 0, "%s",
                  error.text);
    problem->train = problem_set(config->samples, 1);
    problem->test = config->test_samples ? problem_set(config->test_samples, 2) : NULL;
    problem->schedule = (struct schedule){.samples = config->samples,
                                          .batch = config->batch,
                                          .leaf = config->leaf,
                                          .epochs = config->epochs};
    problem->normalize = (struct nn_normalize){1.0 / 255, 0.5, 0.25};
    problem->optim = (struct nn_optim){.kind = NN_MOMENTUM, .lr = config->lr, .momentum = 0.9};
    welcome.optim = (struct body_optim){.optimizer = 1, .lr = config->lr, .momentum = 0.9};
    welcome.parameters = nn_model_parameters(problem->model);
    welcome.epochs = config->epochs;
    welcome.batch = config->batch;
    welcome.leaf = config->leaf;
    welcome.eval_leaf = SCHEDULE_EVAL_LEAF;
    welcome.scale = problem->normalize.scale;
    welcome.mean = problem->normalize.mean;
    welcome.deviation = problem->normalize.deviation;
    welcome.model = model;
    welcome.model_len = (uint32_t)strlen(model);
    describe(&welcome.train, problem->train, 1);
    if (problem->test)
        describe(&welcome.test, problem->test, 2);
    problem->welcome_len = body_welcome_encode(&welcome, problem->welcome);
    ck_assert_int_eq(nn_fingerprint(problem->model, 7, config->leaf, &problem->fingerprint), 0);
}

void problem_close(struct problem *problem)
{
    nn_dataset_free(problem->train);
    nn_dataset_free(problem->test);
    nn_model_free(problem->model);
    free(problem);
}
