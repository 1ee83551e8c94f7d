/* SPDX-License-Identifier: MIT */
/* What a long run rests on: after the second step a step takes no memory, and the same run gives
 * the same weights.  The linker sends every call of the allocator through here. */
#include "tests/coordinator/problem.h"

#include <coordinator/train/commit.h>
#include <train/rounds.h>

#include <assert.h>
#include <check.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static atomic_ulong allocations;

/* NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the linker's names. */
void *__real_malloc(size_t size);
void *__real_calloc(size_t count, size_t size);
void *__real_realloc(void *old, size_t size);
void *__real_aligned_alloc(size_t alignment, size_t size);

void *__wrap_malloc(size_t size);
void *__wrap_calloc(size_t count, size_t size);
void *__wrap_realloc(void *old, size_t size);
void *__wrap_aligned_alloc(size_t alignment, size_t size);

void *__wrap_malloc(size_t size)
{
    atomic_fetch_add(&allocations, 1);
    return __real_malloc(size);
}

void *__wrap_calloc(size_t count, size_t size)
{
    atomic_fetch_add(&allocations, 1);
    return __real_calloc(count, size);
}

void *__wrap_realloc(void *old, size_t size)
{
    atomic_fetch_add(&allocations, 1);
    return __real_realloc(old, size);
}

void *__wrap_aligned_alloc(size_t alignment, size_t size)
{
    atomic_fetch_add(&allocations, 1);
    return __real_aligned_alloc(alignment, size);
}
/* NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming) */

/* Everything that has memory of its own in it: pools, running statistics, a second input. */
static const struct nn_layer layers[] = {
    {.kind = NN_CONV, .units = 6, .kernel = {2, 2}, .pad = {1, 1}},
    {.kind = NN_MAX_POOL, .kernel = {2, 2}},
    {.kind = NN_BATCH_NORM},
    {.kind = NN_RELU, .name = "before"},
    {.kind = NN_CONV, .units = 6, .kernel = {1, 1}},
    {.kind = NN_ADD, .with = "before"},
    {.kind = NN_DROPOUT, .value = 0.1},
    {.kind = NN_DENSE, .units = 9},
    {.kind = NN_GELU},
    {.kind = NN_DENSE, .units = 5},
};

struct run {
    struct problem *problem;
    struct leaves *leaves;
    struct committer *committer;
    float *weights, *next, *grad;
    char hash[COMMIT_HASH_TEXT];
};

static void open_run(struct run *run, uint32_t epochs, uint32_t threads)
{
    const struct arena_config config = {
        .samples = 96, .batch = 48, .leaf = 8, .epochs = epochs, .hidden = 4, .lr = 0.05};
    const struct nn_description description = {.input = {1, 3, NODE_INPUTS / 3},
                                               .layers = layers,
                                               .count = sizeof layers / sizeof *layers};
    const struct nn_optim adam = {
        .kind = NN_ADAM, .lr = 0.001, .beta1 = 0.9, .beta2 = 0.999, .epsilon = 1e-8, .clip = 1};
    struct nn_error error = {.text = ""};

    run->problem = calloc(1, sizeof *run->problem);
    problem_open(run->problem, &config);
    nn_model_free(run->problem->model);
    ck_assert_msg(nn_model_build(&run->problem->model, &description, &error) == 0, "%s",
                  error.text);
    const struct nn_model *model = run->problem->model;
    const struct leaves_config leaves = {.model = model,
                                         .train = run->problem->train,
                                         .schedule = run->problem->schedule,
                                         .normalize = run->problem->normalize,
                                         .seed = 7,
                                         .threads = threads};
    ck_assert_int_eq(leaves_open(&run->leaves, &leaves, &error), 0);
    ck_assert_int_eq(committer_open(&run->committer, model, &adam), 0);
    run->weights = nn_floats(nn_model_parameters(model));
    run->next = nn_floats(nn_model_parameters(model));
    run->grad = nn_floats(nn_model_parameters(model));
    nn_model_init(model, 7, run->weights);
}

static void take_step(struct run *run, uint64_t step)
{
    const struct schedule_step at = schedule_step(&run->problem->schedule, step);
    const struct span all = {0, at.leaves};
    struct partial partial = {.span = all, .floats = run->grad};
    struct leaves_sum sum;
    struct commit commit = {.step = step,
                            .leaves = at.leaves,
                            .partials = &partial,
                            .partials_count = 1,
                            .weights = run->weights,
                            .next = run->next};

    leaves_gradient(run->leaves, run->weights, step, all, run->grad, &sum);
    partial.loss = sum.loss;
    commit.samples = sum.samples;
    commit_run(run->committer, &commit);
    assert(commit.finite); /* Check's own take memory */
    float *before = run->weights;
    run->weights = run->next;
    run->next = before;
    memcpy(run->hash, commit.hash, sizeof run->hash);
}

static void close_run(struct run *run)
{
    leaves_free(run->leaves);
    committer_free(run->committer);
    nn_floats_free(run->weights);
    nn_floats_free(run->next);
    nn_floats_free(run->grad);
    problem_close(run->problem);
}

START_TEST(step__takes_no_memory_after_the_second)
{
    struct run run;

    open_run(&run, 10, 2);
    take_step(&run, 0);
    take_step(&run, 1);
    const unsigned long before = atomic_load(&allocations);
    for (uint64_t step = 2; step < 20; step++)
        take_step(&run, step);
    const unsigned long after = atomic_load(&allocations);
    ck_assert_uint_gt(before, 0); /* they are counted */
    ck_assert_uint_eq(after, before);
    close_run(&run);
}
END_TEST

static long resident_pages(void)
{
    FILE *file = fopen("/proc/self/statm", "r");
    char line[100];
    char *resident;

    ck_assert_ptr_nonnull(file);
    ck_assert_ptr_nonnull(fgets(line, sizeof line, file));
    fclose(file);
    strtol(line, &resident, 10); /* all of them come first */
    return strtol(resident, NULL, 10);
}

START_TEST(run__of_ten_thousand_steps_stays_as_large_and_is_repeated)
{
    char hashes[2][COMMIT_HASH_TEXT];

    for (uint32_t threads = 1; threads <= 2; threads++) {
        struct run run;
        long early = 0;

        open_run(&run, 5000, threads);
        for (uint64_t step = 0; step < 10000; step++) {
            take_step(&run, step);
            if (step == 99)
                early = resident_pages();
        }
        ck_assert_int_le(resident_pages(), early + 16);
        memcpy(hashes[threads - 1], run.hash, sizeof run.hash);
        close_run(&run);
    }
    ck_assert_str_eq(hashes[0], hashes[1]);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("steady");
    TCase *tcase = tcase_create("steady");
    SRunner *runner = srunner_create(suite);

    tcase_add_test(tcase, step__takes_no_memory_after_the_second);
    tcase_add_test(tcase, run__of_ten_thousand_steps_stays_as_large_and_is_repeated);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
