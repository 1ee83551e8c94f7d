/* SPDX-License-Identifier: MIT */
#include "course.h"

#include <cluster/util/numbers.h>

#include <check.h>
#include <string.h>

enum { SAMPLES = 67, BATCH = 20, LEAF = 4, CLASSES = 5, STEPS_AT_ONCE_MAX = 16 };

struct problem *course_problem(uint32_t workers)
{
    const struct schedule schedule = {.samples = SAMPLES,
                                      .batch = BATCH,
                                      .leaf = LEAF,
                                      .epochs = 4,
                                      .workers = workers,
                                      .sync_every = workers > 0 ? 2 : 0};
    struct problem *problem = problem_open(NULL, &schedule);

    problem->local = problem->update;
    return problem;
}

struct replica_config course_config(const struct problem *problem, const char *device)
{
    struct replica_config config = problem_config(problem, 1);
    struct nn_error error;

    config.leaves.test = problem->train;
    ck_assert_int_eq(device_choice_parse(&config.device, device, &error), 0);
    return config;
}

struct replica *course_open(const struct replica_config *config)
{
    struct replica *replica;
    struct nn_error error;

    ck_assert_int_eq(replica_open(&replica, config, &error), 0);
    replica_init_weights(replica);
    return replica;
}

struct replica *course_replica(const struct problem *problem, const char *device)
{
    const struct replica_config config = course_config(problem, device);
    struct replica *replica = course_open(&config);
    struct nn_error error = {.text = ""};
    const int err = replica_open_device(replica, &error);

    ck_assert_msg(err == 0, "%s", error.text);
    return replica;
}

static void note(uint64_t *story, const void *bytes, size_t len)
{
    const uint64_t both[] = {*story, nn_hash64(bytes, len)};

    *story = nn_hash64(both, sizeof both);
}

static void note_sum(uint64_t *story, const struct leaves_sum *sum)
{
    const uint64_t counts[] = {sum->samples, sum->correct, sum->finite, sum->finite ? 0 : sum->bad};

    note(story, counts, sizeof counts);
    note(story, &sum->loss, sizeof sum->loss);
}

static size_t parameters_of(const struct replica *replica)
{
    return nn_model_parameters(replica_settings(replica)->model);
}

static void compute(struct replica *replica, uint64_t step, struct span share,
                    struct leaves_sum sums[TREE_PARTS_MAX])
{
    const struct replica_work work = {.step = step, .share = share, .overlap = true};
    struct vector_range buckets[BUCKETS_MAX];

    for (uint32_t i = 0; i < replica_buckets(replica, buckets); i++)
        ck_assert_int_eq(replica_compute(replica, &work, i, sums), 0);
}

/* false: it was not finite. */
static bool take_one_step(struct replica *replica, uint64_t step, uint64_t *story)
{
    const uint32_t leaves = schedule_step(&replica_settings(replica)->schedule, step).leaves;
    struct leaves_sum sums[TREE_PARTS_MAX] = {0};
    char bad[NN_NAME_MAX] = "";

    compute(replica, step, (struct span){0, leaves}, sums);
    if (!sums[0].finite || !replica_apply(replica, step, bad)) {
        note_sum(story, sums);
        note(story, bad, strlen(bad));
        return false;
    }
    note(story, &(struct replica_step){sums[0].loss, replica_hash(replica)},
         sizeof(struct replica_step));
    return true;
}

uint64_t course_steps(struct replica *replica, uint64_t first, uint64_t end)
{
    struct replica_step results[STEPS_AT_ONCE_MAX];
    uint64_t story = 0;

    for (uint64_t step = first; step < end;) {
        const uint32_t count =
            (uint32_t)min(end - step, min32(replica_steps_at_once(replica), STEPS_AT_ONCE_MAX));
        const uint32_t taken = count > 0 ? replica_train(replica, step, count, results) : 0;

        for (uint32_t i = 0; i < taken; i++)
            note(&story, &results[i], sizeof results[i]);
        step += taken;
        if ((count == 0 || taken < count) && !take_one_step(replica, step++, &story))
            break;
    }
    return story;
}

/* All leaves but the first, which makes several subtrees. */
static void note_share(struct replica *replica, uint64_t step, uint64_t *story)
{
    const uint32_t leaves = schedule_step(&replica_settings(replica)->schedule, step).leaves;
    const struct span share = {1, leaves - 1};
    struct span parts[TREE_PARTS_MAX];
    struct leaves_sum sums[TREE_PARTS_MAX] = {0};

    compute(replica, step, share, sums);
    for (size_t i = 0; i < tree_parts(leaves, share, parts); i++) {
        note_sum(story, &sums[i]);
        note(story, replica_gradient(replica, i), parameters_of(replica) * sizeof(float));
    }
}

static void note_result(uint64_t *story, const struct nn_result *result)
{
    note_sum(story,
             &(struct leaves_sum){result->loss, result->count, result->correct, result->finite, 0});
}

/* On weights that are not the replica's. */
static void note_own_weights(struct replica *replica, uint64_t *story)
{
    const size_t len = parameters_of(replica) * sizeof(float);
    float *weights = nn_floats(parameters_of(replica)), *grad = nn_floats(parameters_of(replica));
    const struct leaves_work work = {
        .weights = weights, .step = 3, .epoch = 1, .batch = {5, LEAF + 1}};
    struct leaves_sum sum = {.finite = true};
    struct nn_result result;
    float outputs[SAMPLES * CLASSES];

    nn_model_init(replica_settings(replica)->model, PROBLEM_SEED + 1, weights);
    ck_assert_int_eq(replica_batch_gradient(replica, work, grad, &sum), 0);
    note(story, grad, len);
    weights[0] += 1;
    replica_test(replica,
                 &(struct test_work){
                     .weights = weights, .span = {0, 1}, .results = &result, .outputs = outputs});
    note(story, outputs, sizeof outputs);
    note_result(story, &result);
    if (replica_settings(replica)->schedule.workers > 0) {
        const struct rounds_work rounds = {.weights = weights, .span = {0, 1}};

        replica_sum_rounds(replica, &rounds, grad, &sum);
        note(story, grad, len);
    }
    note_sum(story, &sum);
    nn_floats_free(weights);
    nn_floats_free(grad);
}

static void note_steps(struct replica *replica, uint64_t first, uint64_t end, uint64_t *story)
{
    note(story, &(uint64_t){course_steps(replica, first, end)}, sizeof(uint64_t));
}

uint64_t course_run(struct replica *replica)
{
    const size_t parameters = parameters_of(replica);
    float *state = nn_floats(3 * parameters);
    struct nn_result result;
    uint64_t story = 0;

    note_share(replica, 0, &story);
    note_steps(replica, 0, 2, &story);
    replica_evaluate(replica, (struct span){0, 1}, &result);
    note_result(&story, &result);
    note_steps(replica, 2, 5, &story);
    /* Each of the next three makes the device's copy of the state obsolete. */
    replica_store(replica, (struct vector_range){parameters, 1}, &(float){0.25F});
    note_steps(replica, 5, 6, &story);
    take_one_step(replica, 6, &story);
    note_steps(replica, 7, 8, &story);
    note_own_weights(replica, &story);
    note_share(replica, 4, &story);
    replica_fetch(replica, (struct vector_range){0, 3 * parameters}, state);
    note(&story, state, 3 * parameters * sizeof *state);
    nn_floats_free(state);
    return story;
}

uint64_t course_expected(const struct problem *problem)
{
    struct replica *replica = course_replica(problem, "cpu");
    const uint64_t story = course_run(replica);

    replica_free(replica);
    return story;
}

const char *course_warning(struct replica *replica)
{
    const char *warning = "";

    for (const struct device_notice *notice; (notice = replica_next_notice(replica));) {
        if (!notice->is_warning)
            continue;
        ck_assert_msg(!warning[0], "a second warning: %s", notice->text);
        warning = notice->text;
    }
    return warning;
}
