/* SPDX-License-Identifier: MIT */
#include "problem.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

static const struct schedule config = {.samples = 203, .batch = 100, .leaf = 7, .epochs = 2};

/* The sum of a subtree, straight from the definition. */
static void by_definition(const struct problem *problem, const float *weights, uint64_t step,
                          struct span span, float *grad)
{
    size_t parameters = nn_model_parameters(problem->model);
    struct replica *replica;
    struct leaves_sum sum;

    if (span.count == 1) {
        replica = problem_replica(problem, 1);
        problem_gradient(replica, weights, step, span, grad, &sum);
        replica_free(replica);
        return;
    }
    float *right = nn_floats(parameters);
    uint32_t split = tree_split(span.count);

    by_definition(problem, weights, step, (struct span){span.first, split}, grad);
    by_definition(problem, weights, step, (struct span){span.first + split, span.count - split},
                  right);
    for (size_t i = 0; i < parameters; i++)
        grad[i] = grad[i] + right[i];
    nn_floats_free(right);
}

START_TEST(leaves__subtrees_are_left_plus_right_for_any_threads)
{
    static const struct span spans[] = {{0, 15}, {0, 8}, {8, 7}, {8, 4}, {12, 3}, {14, 1}, {4, 2}};
    struct problem *problem = problem_open(NULL, &config);
    float *weights, *expected, *grad;
    size_t parameters;

    parameters = nn_model_parameters(problem->model);
    weights = nn_floats(parameters);
    expected = nn_floats(parameters);
    grad = nn_floats(parameters);
    nn_model_init(problem->model, 7, weights);
    for (size_t i = 0; i < sizeof spans / sizeof *spans; i++) {
        by_definition(problem, weights, 3, spans[i], expected);
        for (uint32_t threads = 1; threads <= 4; threads++) {
            struct replica *replica = problem_replica(problem, threads);
            struct leaves_sum sum;

            problem_gradient(replica, weights, 3, spans[i], grad, &sum);
            ck_assert_mem_eq(grad, expected, parameters * sizeof *grad);
            ck_assert(sum.finite);
            replica_free(replica);
        }
    }
    nn_floats_free(weights);
    nn_floats_free(expected);
    nn_floats_free(grad);
    problem_close(problem);
}
END_TEST

/* What is dropped follows from seed, step and sample: a leaf says all three. */
START_TEST(leaves__B15_dropout_is_that_of_step_and_samples)
{
    static const struct nn_layer layers[] = {{.kind = NN_DROPOUT, .value = 0.5},
                                             {.kind = NN_DENSE, .units = 5}};
    const struct nn_description description = {
        .input = {PROBLEM_INPUTS, 1, 1}, .layers = layers, .count = 2};
    const uint64_t step = 4;
    struct problem *problem = problem_open(&description, &config);
    struct nn_scratch *scratch;
    struct nn_result result;
    struct leaves_sum sum;
    float x[7 * PROBLEM_INPUTS];
    uint32_t labels[7];
    uint64_t ids[7];

    size_t parameters = nn_model_parameters(problem->model);
    float *weights = nn_floats(parameters), *expected = nn_floats(parameters);
    float *grad = nn_floats(parameters);
    struct replica *replica = problem_replica(problem, 1);
    problem_gradient(replica, weights, step, (struct span){2, 1}, grad, &sum);

    const struct schedule_step at = schedule_step(&problem->schedule, step);
    for (uint64_t i = 0; i < 7; i++)
        ids[i] = nn_order(7, at.epoch, config.samples, at.slice.position + 14 + i);
    ck_assert_int_eq(nn_dataset_gather(problem->train, &problem->normalize, ids, 7, x, labels), 0);
    ck_assert_int_eq(nn_scratch_open(&scratch, problem->model, 7), 0);
    const struct nn_batch batch = {
        .x = x, .labels = labels, .count = 7, .ids = ids, .seed = 7, .step = step};
    nn_gradient(scratch, weights, &batch, expected, &result);
    ck_assert_mem_eq(grad, expected, parameters * sizeof *grad);
    nn_scratch_free(scratch);
    replica_free(replica);
    nn_floats_free(weights);
    nn_floats_free(expected);
    nn_floats_free(grad);
    problem_close(problem);
}
END_TEST

START_TEST(leaves__B14_name_the_first_leaf_and_layer_that_is_not_finite)
{
    struct problem *problem = problem_open(NULL, &config);
    struct replica *replica;
    struct leaves_sum sum;
    float *weights, *grad;
    size_t parameters;

    parameters = nn_model_parameters(problem->model);
    weights = nn_floats(parameters);
    grad = nn_floats(parameters);
    for (size_t i = 0; i < parameters; i++)
        weights[i] = 3e38f;
    replica = problem_replica(problem, 3);
    problem_gradient(replica, weights, 0, (struct span){8, 4}, grad, &sum);
    ck_assert(!sum.finite);
    ck_assert_uint_eq(sum.bad, 8 + (UINT64_C(1) << 32)); /* the first layer */
    replica_free(replica);
    nn_floats_free(weights);
    nn_floats_free(grad);
    problem_close(problem);
}
END_TEST

/* ---------- the schedule ---------- */

/* Counts the samples of one leaf; before it they were seen once in every epoch before. */
static void see(const struct schedule *schedule, uint32_t epoch, struct slice slice, uint8_t *seen)
{
    ck_assert_uint_ge(slice.count, 1);
    ck_assert_uint_le(slice.count, schedule->leaf);
    for (uint32_t i = 0; i < slice.count; i++) {
        uint64_t id = nn_order(9, epoch, schedule->samples, slice.position + i);

        ck_assert_uint_eq(seen[id], epoch);
        seen[id]++;
    }
}

START_TEST(schedule__every_sample_once_an_epoch)
{
    for (uint32_t samples = 1; samples < 120; samples += 7) {
        struct schedule schedule = {
            .samples = samples, .batch = 1 + samples % 50, .leaf = 1 + samples % 9, .epochs = 2};
        uint8_t *seen = calloc(samples, 1);

        for (uint64_t step = 0; step < schedule_steps(&schedule); step++) {
            struct schedule_step at = schedule_step(&schedule, step);

            ck_assert_uint_le(at.leaves, schedule_leaves_max(&schedule));
            for (uint32_t leaf = 0; leaf < at.leaves; leaf++)
                see(&schedule, at.epoch, schedule_leaf(&schedule, step, leaf), seen);
        }
        for (uint64_t id = 0; id < samples; id++)
            ck_assert_uint_eq(seen[id], 2);
        free(seen);
    }
}
END_TEST

START_TEST(schedule__dropped_rest_leaves_whole_batches)
{
    struct schedule schedule = {
        .samples = 103, .batch = 25, .leaf = 10, .epochs = 3, .drop_last = true};

    ck_assert_uint_eq(schedule_epoch_steps(&schedule), 4);
    ck_assert_uint_eq(schedule_steps(&schedule), 12);
    for (uint64_t step = 0; step < 12; step++)
        ck_assert_uint_eq(schedule_step(&schedule, step).slice.count, 25);
    ck_assert(schedule_step(&schedule, 3).last_of_epoch);
    ck_assert(!schedule_step(&schedule, 4).last_of_epoch);
    schedule.batch = 104;
    ck_assert_uint_eq(schedule_steps(&schedule), 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("leaves");
    TCase *tcase = tcase_create("leaves");
    SRunner *runner;
    int failed;

    suite_add_tcase(suite, tcase);
    tcase_add_test(tcase, leaves__subtrees_are_left_plus_right_for_any_threads);
    tcase_add_test(tcase, leaves__B15_dropout_is_that_of_step_and_samples);
    tcase_add_test(tcase, leaves__B14_name_the_first_leaf_and_layer_that_is_not_finite);
    tcase_add_test(tcase, schedule__every_sample_once_an_epoch);
    tcase_add_test(tcase, schedule__dropped_rest_leaves_whole_batches);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
