/* SPDX-License-Identifier: MIT */
#include "problem.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

static struct nn_dataset *draw_samples(const struct nn_model *model, uint64_t count)
{
    const size_t inputs = nn_model_inputs(model);
    uint8_t *sample = calloc(inputs + 4, 1);
    struct nn_dataset *data;

    ck_assert_int_eq(nn_dataset_open(&data, count, inputs + 4, NN_U8, 0), 0);
    for (uint64_t id = 0; id < count; id++) {
        uint32_t words[4], sum = 0;

        for (size_t i = 0; i < inputs; i++) {
            nn_philox(1, id, i, words);
            sample[i] = (uint8_t)words[0];
            sum += sample[i];
        }
        sample[inputs] = (uint8_t)(sum / 64 % nn_model_outputs(model));
        nn_dataset_put(data, id, sample);
    }
    free(sample);
    return data;
}

struct problem *problem_open(const struct nn_description *description,
                             const struct schedule *schedule)
{
    static const struct nn_layer layers[] = {
        {.kind = NN_DENSE, .units = 24}, {.kind = NN_RELU}, {.kind = NN_DENSE, .units = 5}};
    const struct nn_description mlp = {
        .input = {PROBLEM_INPUTS, 1, 1}, .layers = layers, .count = 3};
    struct problem *problem = calloc(1, sizeof *problem);
    struct nn_error error = {.text = ""};

    nn_thread_init();
    ck_assert_msg(nn_model_build(&problem->model, description ? description : &mlp, &error) == 0,
                  "%s", error.text);
    problem->train = draw_samples(problem->model, schedule->samples);
    problem->schedule = *schedule;
    problem->normalize = (struct nn_normalize){1.0 / 255, 0.5, 0.25};
    problem->local = (struct nn_optim){.kind = NN_MOMENTUM, .lr = 0.1, .momentum = 0.9};
    problem->update = (struct nn_optim){.kind = NN_ADAM, .lr = 0.001, .clip = 1};
    return problem;
}

void problem_close(struct problem *problem)
{
    nn_dataset_free(problem->train);
    nn_model_free(problem->model);
    free(problem);
}

struct replica_config problem_config(const struct problem *problem, uint32_t threads)
{
    return (struct replica_config){.leaves = {.model = problem->model,
                                              .train = problem->train,
                                              .schedule = problem->schedule,
                                              .normalize = problem->normalize,
                                              .optim = problem->local,
                                              .seed = PROBLEM_SEED,
                                              .threads = threads,
                                              .tunes_threads = problem->tunes_threads},
                                   .update = problem->update};
}

struct replica *problem_replica(const struct problem *problem, uint32_t threads)
{
    const struct replica_config config = problem_config(problem, threads);
    struct nn_error error;
    struct replica *replica;

    ck_assert_int_eq(replica_open(&replica, &config, &error), 0);
    replica_init_weights(replica);
    return replica;
}

void problem_gradient(struct replica *replica, const float *weights, uint64_t step,
                      struct span span, float *grad, struct leaves_sum *sum)
{
    const struct replica_work work = {.step = step, .share = span};
    struct vector_range buckets[BUCKETS_MAX];
    struct leaves_sum sums[TREE_PARTS_MAX];

    ck_assert_uint_eq(replica_buckets(replica, buckets), 1);
    replica_store(replica, buckets[0], weights);
    ck_assert_int_eq(replica_compute(replica, &work, 0, sums), 0);
    memcpy(grad, replica_gradient(replica, 0), buckets[0].count * sizeof *grad);
    *sum = sums[0];
}
