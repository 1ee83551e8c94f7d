/* SPDX-License-Identifier: MIT */
/* What a long run rests on: after the second step a step takes no memory, and the same run gives
 * the same weights.  The linker sends every call of the allocator through here. */
#include "problem.h"

#include <assert.h>
#include <check.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

static atomic_ulong allocations, float_bytes;

/* NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the linker's names. */
void *__real_malloc(size_t size);
void *__real_calloc(size_t count, size_t size);
void *__real_realloc(void *old, size_t size);
void *__real_aligned_alloc(size_t alignment, size_t size);
int __real_posix_memalign(void **out, size_t alignment, size_t size);

void *__wrap_malloc(size_t size);
void *__wrap_calloc(size_t count, size_t size);
void *__wrap_realloc(void *old, size_t size);
void *__wrap_aligned_alloc(size_t alignment, size_t size);
int __wrap_posix_memalign(void **out, size_t alignment, size_t size);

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
    atomic_fetch_add(&float_bytes, size);
    return __real_aligned_alloc(alignment, size);
}

int __wrap_posix_memalign(void **out, size_t alignment, size_t size)
{
    atomic_fetch_add(&allocations, 1);
    atomic_fetch_add(&float_bytes, size);
    return __real_posix_memalign(out, alignment, size);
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
    struct replica *replica;
};

static void open_run(struct run *run, uint32_t epochs, uint32_t threads)
{
    const struct schedule schedule = {.samples = 96, .batch = 48, .leaf = 8, .epochs = epochs};
    const struct nn_description description = {.input = {1, 3, PROBLEM_INPUTS / 3},
                                               .layers = layers,
                                               .count = sizeof layers / sizeof *layers};

    run->problem = problem_open(&description, &schedule);
    run->replica = problem_replica(run->problem, threads);
}

static void take_step(struct run *run, uint64_t step)
{
    const struct schedule_step at = schedule_step(&run->problem->schedule, step);
    const struct replica_work work = {.step = step, .share = {0, at.leaves}, .overlap = true};
    struct vector_range buckets[BUCKETS_MAX];
    struct leaves_sum sums[TREE_PARTS_MAX];
    char bad[NN_NAME_MAX];
    bool ok = true;

    for (uint32_t i = 0; i < replica_buckets(run->replica, buckets); i++)
        ok &= replica_compute(run->replica, &work, i, sums) == 0;
    ok &= replica_apply(run->replica, step, bad);
    assert(ok); /* Check's own take memory */
}

static void close_run(struct run *run)
{
    replica_free(run->replica);
    problem_close(run->problem);
}

START_TEST(step__with_adam_takes_four_vectors_for_any_threads)
{
    static const struct nn_layer dense[] = {{.kind = NN_DENSE, .units = 2048},
                                            {.kind = NN_DENSE, .units = 2048},
                                            {.kind = NN_DENSE, .units = 5}};
    const struct nn_description description = {.input = {64, 1, 1}, .layers = dense, .count = 3};
    const struct schedule schedule = {.samples = 16, .batch = 16, .leaf = 2, .epochs = 1};

    for (uint32_t threads = 1; threads <= 8; threads *= 8) {
        struct run run = {.problem = problem_open(&description, &schedule)};
        const size_t vector = nn_model_parameters(run.problem->model) * sizeof(float);

        atomic_store(&float_bytes, 0);
        run.replica = problem_replica(run.problem, threads);
        take_step(&run, 0);
        ck_assert_uint_ge(atomic_load(&float_bytes), 4 * vector);
        ck_assert_uint_le(atomic_load(&float_bytes), 4 * vector + vector / 4);
        close_run(&run);
    }
}
END_TEST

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

START_TEST(run__of_ten_thousand_steps_stays_as_large_and_is_repeated)
{
    uint64_t hashes[2];

    for (uint32_t threads = 1; threads <= 2; threads++) {
        struct run run;
        unsigned long early = 0;

        open_run(&run, 5000, threads);
        for (uint64_t step = 0; step < 10000; step++) {
            take_step(&run, step);
            if (step == 99)
                early = atomic_load(&allocations);
        }
        ck_assert_uint_eq(atomic_load(&allocations), early);
        hashes[threads - 1] = replica_hash(run.replica);
        close_run(&run);
    }
    ck_assert_uint_eq(hashes[0], hashes[1]);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("steady");
    TCase *tcase = tcase_create("steady");
    SRunner *runner = srunner_create(suite);

    tcase_add_test(tcase, step__takes_no_memory_after_the_second);
    tcase_add_test(tcase, run__of_ten_thousand_steps_stays_as_large_and_is_repeated);
    tcase_add_test(tcase, step__with_adam_takes_four_vectors_for_any_threads);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
