/* SPDX-License-Identifier: MIT */
#include "problem.h"

#include <check.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

/* 211 samples are 7 batches of 32: rounds of 3, 3 and 1 local steps, 5 workers. */
static const struct schedule config = {
    .samples = 211, .batch = 32, .leaf = 8, .epochs = 2, .workers = 5, .sync_every = 3};

struct stage {
    struct problem *problem;
    size_t parameters;
    float *start, *ways, *next;
};

static struct stage stage;

static void set_up_for(const struct schedule *chosen)
{
    stage.problem = problem_open(NULL, chosen);
    stage.parameters = nn_model_parameters(stage.problem->model);
    stage.start = nn_floats(stage.parameters);
    stage.ways = nn_floats(stage.parameters);
    stage.next = nn_floats(stage.parameters);
    nn_model_init(stage.problem->model, 7, stage.start);
}

static void set_up(void)
{
    set_up_for(&config);
}

static void tear_down(void)
{
    nn_floats_free(stage.start);
    nn_floats_free(stage.ways);
    nn_floats_free(stage.next);
    problem_close(stage.problem);
}

static struct leaves_sum ways_of(uint32_t threads, uint64_t round, struct span span, float *ways)
{
    struct replica *replica = problem_replica(stage.problem, threads);
    struct leaves_sum sum;

    problem_gradient(replica, stage.start, round, span, ways, &sum);
    replica_free(replica);
    return sum;
}

/* ---------- the average, by definition ---------- */

/* One worker, without rounds.c, leaves.c or a tree: each local step is one gradient of all its
 * samples.  Leaves its weights in `weights`, returns the number of its samples. */
static uint64_t train_worker(uint64_t round, uint32_t worker, float *weights, double *loss)
{
    const struct problem *problem = stage.problem;
    struct schedule_work work = schedule_work(&problem->schedule, round, worker);
    uint32_t epoch = schedule_step(&problem->schedule, round).epoch;
    float *x = nn_floats(256 * nn_model_inputs(problem->model));
    float *grad = nn_floats(stage.parameters);
    float *state = nn_floats(2 * stage.parameters);
    uint64_t ids[256];
    uint32_t labels[256];
    struct nn_scratch *scratch;

    ck_assert_int_eq(nn_scratch_open(&scratch, problem->model, 256), 0);
    memcpy(weights, stage.start, stage.parameters * sizeof *weights);
    for (uint32_t step = 0; step < work.steps; step++) {
        struct slice slice = schedule_local(&work, step);
        struct nn_batch batch = {.x = x, .labels = labels, .count = slice.count};
        struct nn_result result;

        for (uint32_t i = 0; i < slice.count; i++)
            ids[i] = nn_order(7, epoch, problem->schedule.samples, slice.position + i);
        ck_assert_int_eq(
            nn_dataset_gather(problem->train, &problem->normalize, ids, slice.count, x, labels), 0);
        nn_gradient(scratch, weights, &batch, grad, &result);
        nn_optim_apply(&problem->local, problem->model, step + 1, slice.count, weights, grad,
                       state);
        *loss += result.loss;
    }
    nn_scratch_free(scratch);
    nn_floats_free(x);
    nn_floats_free(grad);
    nn_floats_free(state);
    return work.slice.count;
}

/* The mean of the workers' weights by samples, in double. */
static double *average_of(uint64_t round, uint32_t workers, double *loss)
{
    double *average = calloc(stage.parameters, sizeof *average);
    float *weights = nn_floats(stage.parameters);
    uint64_t samples = 0;

    *loss = 0;
    for (uint32_t worker = 0; worker < workers; worker++) {
        uint64_t count = train_worker(round, worker, weights, loss);

        samples += count;
        for (size_t i = 0; i < stage.parameters; i++)
            average[i] += (double)count * (double)weights[i];
    }
    for (size_t i = 0; i < stage.parameters; i++)
        average[i] /= (double)samples;
    *loss /= (double)samples;
    nn_floats_free(weights);
    return average;
}

static void commit_round(uint64_t round, const struct leaves_sum *sum)
{
    const struct nn_optim average = {.kind = NN_SGD, .lr = 1};

    memcpy(stage.next, stage.start, stage.parameters * sizeof *stage.next);
    nn_optim_apply(&average, stage.problem->model, round + 1, sum->samples, stage.next, stage.ways,
                   NULL);
}

START_TEST(rounds__a_commit_is_the_average_of_the_weights_by_samples)
{
    /* A full round and a short one, in which the parts are 4, 4, 4, 4 and 3 samples. */
    for (uint64_t round = 0; round < 3; round += 2) {
        uint32_t workers = schedule_step(&stage.problem->schedule, round).leaves;
        struct leaves_sum sum = ways_of(1, round, (struct span){0, workers}, stage.ways);
        double loss, moved = 0, *average = average_of(round, workers, &loss);

        commit_round(round, &sum);
        ck_assert(sum.finite);
        ck_assert_uint_eq(sum.samples, schedule_step(&stage.problem->schedule, round).slice.count);
        ck_assert_double_eq_tol(sum.loss / (double)sum.samples, loss, 1e-6);
        for (size_t i = 0; i < stage.parameters; i++) {
            ck_assert_double_eq_tol((double)stage.next[i], average[i], 2e-6);
            moved = fmax(moved, fabs(average[i] - (double)stage.start[i]));
        }
        ck_assert_double_gt(moved, 0.01); /* else the tolerance says nothing */
        free(average);
    }
}
END_TEST

START_TEST(rounds__workers_are_weighed_by_their_samples)
{
    /* Three samples for two workers: two and one.  A plain mean is somewhere else. */
    const struct schedule uneven = {
        .samples = 3, .batch = 3, .leaf = 2, .epochs = 1, .workers = 2, .sync_every = 1};
    double loss, plain = 0, *average;
    float *other;
    struct leaves_sum sum;

    tear_down();
    set_up_for(&uneven);
    stage.problem->local.lr = 0.5;
    other = nn_floats(stage.parameters);
    sum = ways_of(1, 0, (struct span){0, 2}, stage.ways);
    commit_round(0, &sum);
    average = average_of(0, 2, &loss);
    for (size_t i = 0; i < stage.parameters; i++)
        ck_assert_double_eq_tol((double)stage.next[i], average[i], 2e-6);
    ck_assert_uint_eq(train_worker(0, 0, stage.ways, &loss), 2);
    ck_assert_uint_eq(train_worker(0, 1, other, &loss), 1);
    for (size_t i = 0; i < stage.parameters; i++)
        plain = fmax(plain, fabs(((double)stage.ways[i] + (double)other[i]) / 2 - average[i]));
    ck_assert_double_gt(plain, 1e-3);
    free(average);
    nn_floats_free(other);
}
END_TEST

/* ---------- who computes what does not matter ---------- */

START_TEST(rounds__subtrees_are_left_plus_right_for_any_threads)
{
    float *whole = nn_floats(stage.parameters), *part = nn_floats(stage.parameters);
    struct leaves_sum all = ways_of(1, 1, (struct span){0, 5}, whole);
    struct leaves_sum left = ways_of(2, 1, (struct span){0, 4}, stage.ways);
    struct leaves_sum right = ways_of(3, 1, (struct span){4, 1}, part);

    for (size_t i = 0; i < stage.parameters; i++)
        stage.ways[i] = stage.ways[i] + part[i];
    ck_assert_mem_eq(stage.ways, whole, stage.parameters * sizeof *whole);
    ck_assert(all.loss == left.loss + right.loss);
    ck_assert_uint_eq(all.samples, left.samples + right.samples);
    ck_assert_uint_eq(all.correct, left.correct + right.correct);
    ways_of(1, 1, (struct span){2, 1}, stage.ways);
    ways_of(1, 1, (struct span){3, 1}, part);
    for (size_t i = 0; i < stage.parameters; i++)
        stage.ways[i] = stage.ways[i] + part[i];
    ways_of(4, 1, (struct span){2, 2}, part);
    ck_assert_mem_eq(stage.ways, part, stage.parameters * sizeof *part);
    nn_floats_free(whole);
    nn_floats_free(part);
}
END_TEST

START_TEST(rounds__leave_nothing_behind_for_the_next)
{
    struct replica *replica = problem_replica(stage.problem, 1);
    float *alone = nn_floats(stage.parameters);
    struct leaves_sum sum;

    ways_of(1, 4, (struct span){0, 1}, alone);
    problem_gradient(replica, stage.start, 0, (struct span){0, 5}, stage.ways, &sum);
    problem_gradient(replica, stage.start, 4, (struct span){0, 1}, stage.ways, &sum);
    ck_assert_mem_eq(stage.ways, alone, stage.parameters * sizeof *alone);
    replica_free(replica);
    nn_floats_free(alone);
}
END_TEST

START_TEST(rounds__name_the_first_worker_that_is_not_finite)
{
    struct leaves_sum sum;

    for (size_t i = 0; i < stage.parameters; i++)
        stage.start[i] = 3e38f;
    sum = ways_of(2, 0, (struct span){2, 2}, stage.ways);
    ck_assert(!sum.finite);
    ck_assert_uint_eq(sum.bad, 2 + (UINT64_C(1) << 32)); /* the first layer */
}
END_TEST

/* The last local step may leave the range of floats though its gradient did not. */
START_TEST(rounds__a_way_that_is_not_finite_is_named_too)
{
    struct leaves_sum sum;

    stage.problem->local.lr = 1e38;
    stage.problem->schedule.sync_every = 1;
    sum = ways_of(1, 0, (struct span){4, 1}, stage.ways);
    ck_assert(!sum.finite);
    ck_assert_uint_eq(sum.bad, 4);
}
END_TEST

/* With one local step of plain SGD the average is what sync does. */
START_TEST(rounds__of_one_local_step_are_sync)
{
    struct schedule *schedule = &stage.problem->schedule;
    struct leaves_sum local, sync;
    float *grad = nn_floats(stage.parameters), *weights = nn_floats(stage.parameters);

    stage.problem->local.kind = NN_SGD;
    schedule->sync_every = 1;
    local = ways_of(1, 3, (struct span){0, 5}, stage.ways);
    commit_round(3, &local);
    schedule->workers = 0;
    sync = ways_of(1, 3, (struct span){0, 4}, grad);
    memcpy(weights, stage.start, stage.parameters * sizeof *weights);
    nn_optim_apply(&stage.problem->local, stage.problem->model, 4, 32, weights, grad, NULL);
    ck_assert_uint_eq(local.samples, sync.samples);
    for (size_t i = 0; i < stage.parameters; i++)
        ck_assert_float_eq_tol(stage.next[i], weights[i], 1e-6f);
    ck_assert_double_eq_tol(local.loss, sync.loss, 1e-4);
    nn_floats_free(grad);
    nn_floats_free(weights);
}
END_TEST

/* Its rate falls from local step to local step, and Adam's state begins anew in every round. */
START_TEST(rounds__the_rate_goes_by_local_steps)
{
    float *constant = nn_floats(stage.parameters);
    const uint64_t steps = 14;

    for (int kind = NN_SGD; kind <= NN_RMSPROP; kind++) {
        struct nn_optim *optim = &stage.problem->local;
        double ratio;

        *optim = (struct nn_optim){.kind = (enum nn_optim_kind)kind,
                                   .lr = 1e-3,
                                   .momentum = 0.9,
                                   .beta1 = 0.9,
                                   .beta2 = 0.999,
                                   .epsilon = 1e-8,
                                   .steps = steps};
        /* Round 5 is the last: one local step, the fourteenth. */
        ways_of(1, 5, (struct span){0, 1}, constant);
        optim->rate = NN_RATE_LINEAR;
        ways_of(1, 5, (struct span){0, 1}, stage.ways);
        for (size_t i = 0; i < stage.parameters; i++) {
            if (fabsf(constant[i]) > 1e-3f) {
                ratio = (double)stage.ways[i] / (double)constant[i];
                ck_assert_double_eq_tol(ratio, 1.0 / (double)steps, 2e-3);
            }
        }
        if (kind == NN_ADAM) /* the first step of Adam has the length of the rate */
            ck_assert_float_eq_tol(fabsf(constant[stage.parameters - 1]), 4 * 1e-3f, 1e-4f);
    }
    nn_floats_free(constant);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("rounds");
    TCase *tcase = tcase_create("rounds");
    SRunner *runner;
    int failed;

    tcase_add_checked_fixture(tcase, set_up, tear_down);
    suite_add_tcase(suite, tcase);
    tcase_add_test(tcase, rounds__a_commit_is_the_average_of_the_weights_by_samples);
    tcase_add_test(tcase, rounds__workers_are_weighed_by_their_samples);
    tcase_add_test(tcase, rounds__subtrees_are_left_plus_right_for_any_threads);
    tcase_add_test(tcase, rounds__leave_nothing_behind_for_the_next);
    tcase_add_test(tcase, rounds__name_the_first_worker_that_is_not_finite);
    tcase_add_test(tcase, rounds__a_way_that_is_not_finite_is_named_too);
    tcase_add_test(tcase, rounds__of_one_local_step_are_sync);
    tcase_add_test(tcase, rounds__the_rate_goes_by_local_steps);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
