/* SPDX-License-Identifier: MIT */
/* Which threads a model gets, and its outputs when callers share it.  nn_infer is the oracle. */
#include <blocks/inference.h>
#include <nn/internal/inference.h>

#include <check.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

enum { THREADS = 4, SAMPLES = 3, INPUTS = 8 * 16 * 16, OUTPUTS = 5, PARTS = 9 };

static const char json[] =
    "{\"input\": [8, 16, 16], \"loss\": \"mse\", \"layers\": [{\"conv\": 32, \"kernel\": 3},"
    " \"relu\", {\"conv\": 32, \"kernel\": 3}, \"relu\", {\"dense\": 5}]}";

static struct layer_threads helpers;
static struct model_memory memory;
static struct nn_model *model;
static struct inference *inference;
static float *weights, samples[SAMPLES][INPUTS], expected[SAMPLES][OUTPUTS];

static _Atomic uint32_t packings, scratches, shared_scratches, pool_loops, latest_limit;
static uint64_t (*time_on)(uint32_t threads); /* of a sample; NULL: the clock is the real one */
static _Thread_local bool is_in_test;         /* the pool's own threads keep the real clock */

/* NOLINTBEGIN(*-reserved-identifier,readability-identifier-naming): the linker's names */
int __real_nn_inference_open(struct nn_inference **, const struct nn_model *, const float *);
int __real_nn_inference_scratch_open(struct nn_inference_scratch **, const struct nn_model *,
                                     const struct nn_pool_config *);
void __real_nn_inference_run(const struct nn_inference *, struct nn_inference_scratch *,
                             const float *, size_t, float *);
void __real_thread_pool_run(struct thread_pool *, uint32_t, thread_part_fn *, void *);
uint64_t __real_thread_clock_ns(void);

int __wrap_nn_inference_open(struct nn_inference **, const struct nn_model *, const float *);
int __wrap_nn_inference_scratch_open(struct nn_inference_scratch **, const struct nn_model *,
                                     const struct nn_pool_config *);
void __wrap_nn_inference_run(const struct nn_inference *, struct nn_inference_scratch *,
                             const float *, size_t, float *);
void __wrap_thread_pool_run(struct thread_pool *, uint32_t, thread_part_fn *, void *);
uint64_t __wrap_thread_clock_ns(void);

static _Thread_local struct nn_pool_config latest_loops;
static uint64_t imitated_ns;

int __wrap_nn_inference_open(struct nn_inference **out, const struct nn_model *of,
                             const float *values)
{
    packings++;
    return __real_nn_inference_open(out, of, values);
}

int __wrap_nn_inference_scratch_open(struct nn_inference_scratch **out, const struct nn_model *of,
                                     const struct nn_pool_config *loops)
{
    scratches++;
    shared_scratches += loops != NULL;
    if (loops)
        latest_loops = *loops;
    return __real_nn_inference_scratch_open(out, of, loops);
}

/* With `time_on`, it only asks for threads, and advances the clock by what they would take. */
void __wrap_nn_inference_run(const struct nn_inference *packed,
                             struct nn_inference_scratch *scratch, const float *x, size_t count,
                             float *y)
{
    if (!time_on) {
        __real_nn_inference_run(packed, scratch, x, count, y);
        return;
    }
    latest_limit = latest_loops.available(latest_loops.context);
    imitated_ns += time_on(latest_limit);
}

void __wrap_thread_pool_run(struct thread_pool *pool, uint32_t parts, thread_part_fn *fn, void *arg)
{
    pool_loops++;
    __real_thread_pool_run(pool, parts, fn, arg);
}

uint64_t __wrap_thread_clock_ns(void)
{
    return is_in_test && time_on ? imitated_ns : __real_thread_clock_ns();
}
/* NOLINTEND(*-reserved-identifier,readability-identifier-naming) */

static void compute_expected(void)
{
    static float x[INPUTS][SAMPLES];
    struct nn_scratch *scratch;

    for (size_t i = 0; i < (size_t)SAMPLES * INPUTS; i++)
        samples[i % SAMPLES][i / SAMPLES] = x[i / SAMPLES][i % SAMPLES] = (float)(i * i % 19) / 7;
    ck_assert_int_eq(nn_scratch_open_inference(&scratch, model, SAMPLES), 0);
    nn_infer(scratch, weights, &(struct nn_batch){.x = x[0], .count = SAMPLES});
    for (size_t i = 0; i < (size_t)SAMPLES * OUTPUTS; i++)
        expected[i % SAMPLES][i / SAMPLES] = nn_outputs(scratch)[i];
    nn_scratch_free(scratch);
}

static void open_threads(void)
{
    is_in_test = true;
    helpers = (struct layer_threads){.pool_size = THREADS, .count = THREADS, .tiles = 1};
    ck_assert_int_eq(thread_pool_open(&helpers.pool, THREADS, nn_thread_init), 0);
}

static void close_threads(void)
{
    thread_pool_free(helpers.pool);
}

static void open_model(void)
{
    struct nn_error error;

    nn_thread_init();
    ck_assert_msg(nn_model_open(&model, json, sizeof json - 1, &error) == 0, "%s", error.text);
    weights = nn_floats(nn_model_parameters(model));
    for (size_t i = 0; i < nn_model_parameters(model); i++)
        weights[i] = (float)(i * i % 31) / 310 - 0.045F;
    compute_expected();
    model_memory_init(&memory, SIZE_MAX);
    ck_assert_int_eq(inference_open(&inference, model, weights, &memory), 0);
}

static void close_model(void)
{
    inference_free(inference);
    nn_floats_free(weights);
    nn_model_free(model);
}

/* ---------- leases ---------- */

static uint32_t available_to(struct layer_lease *lease)
{
    const struct nn_pool_config loops = layer_lease_config(lease, THREADS);

    return loops.available(loops.context);
}

static void count_part(void *arg, uint32_t part, uint32_t thread)
{
    _Atomic uint32_t *calls = arg;

    calls[part] += thread < THREADS;
}

/* Returns the number of loops that it gave to the pool. */
static uint32_t run_loop(struct layer_lease *lease)
{
    const struct nn_pool_config loops = layer_lease_config(lease, THREADS);
    _Atomic uint32_t calls[PARTS] = {0};

    pool_loops = 0;
    loops.run(loops.context, PARTS, count_part, calls);
    for (size_t i = 0; i < PARTS; i++)
        ck_assert_uint_eq(calls[i], 1);
    return pool_loops;
}

START_TEST(lease__gets_the_threads_that_other_tiles_leave)
{
    const uint32_t left_by[] = {[1] = 4, [2] = 3, [3] = 2, [4] = 1, [5] = 1, [6] = 1};
    struct layer_lease lease;

    layer_lease_begin(&lease, &helpers, THREADS);
    for (uint32_t tiles = 6; tiles >= 1; tiles--) {
        helpers.tiles = tiles;
        ck_assert_uint_eq(available_to(&lease), left_by[tiles]);
        ck_assert_uint_eq(run_loop(&lease), left_by[tiles] > 1);
    }
    helpers.tiles = 3;
    ck_assert_uint_eq(run_loop(&lease), 1);
    ck_assert_uint_eq(thread_pool_available(helpers.pool), 2);
}
END_TEST

START_TEST(lease__computes_alone_until_the_pool_is_free)
{
    struct layer_lease first, second;

    helpers.tiles = 2;
    layer_lease_begin(&first, &helpers, 2);
    layer_lease_begin(&second, &helpers, THREADS);
    ck_assert_uint_eq(available_to(&first), 2);
    ck_assert_uint_eq(available_to(&second), 1);
    ck_assert_uint_eq(run_loop(&second), 0);
    layer_lease_end(&first);
    helpers.tiles = 1;
    ck_assert_uint_eq(available_to(&second), THREADS);
    ck_assert_uint_eq(run_loop(&second), 1);
}
END_TEST

/* ---------- models ---------- */

/* The model is small, to keep the tests short, so the block overstates its work. */
static struct block costly_block(uint64_t count)
{
    struct block block = inference_block(model, sizeof *weights * nn_model_parameters(model));

    block.m = count;
    block.sample_flops = 1 << 30;
    return block;
}

static bool gives_expected(const struct block *block, size_t first)
{
    float outputs[SAMPLES][OUTPUTS];

    return inference_run(inference, block, &helpers, samples[first], outputs[0]) &&
           memcmp((const void *)outputs, expected[first], block->m * sizeof *outputs) == 0;
}

START_TEST(inference__a_lone_sample_shares_its_layers_and_keeps_its_bits)
{
    const struct block block = costly_block(1);

    for (size_t i = 0; i < SAMPLES; i++)
        ck_assert(gives_expected(&block, i));
    ck_assert_uint_gt(pool_loops, 0);
    ck_assert_uint_eq(packings, 1);
    ck_assert_uint_eq(scratches, 1);
}
END_TEST

START_TEST(inference__little_work_wakes_no_thread)
{
    struct block block = costly_block(1);

    block.sample_flops = 1 << 20;
    ck_assert(gives_expected(&block, 0));
    ck_assert_uint_eq(pool_loops, 0);
}
END_TEST

static void *send_requests(void *wrong)
{
    nn_thread_init();
    for (size_t i = 0; i < 6; i++) {
        const struct block block = costly_block(1 + i % 2);

        helpers.tiles++;
        *(size_t *)wrong += !gives_expected(&block, i / 3);
        helpers.tiles--;
    }
    return NULL;
}

START_TEST(inference__concurrent_callers_share_one_copy_of_the_weights)
{
    pthread_t callers[THREADS - 1];
    size_t wrong[THREADS - 1] = {0};

    helpers.tiles = 0;
    helpers.is_tuned = _i;
    for (size_t i = 0; i < THREADS - 1; i++)
        ck_assert_int_eq(pthread_create(&callers[i], NULL, send_requests, &wrong[i]), 0);
    for (size_t i = 0; i < THREADS - 1; i++) {
        pthread_join(callers[i], NULL);
        ck_assert_uint_eq(wrong[i], 0);
    }
    ck_assert_uint_eq(packings, 1);
    ck_assert_uint_le(scratches, THREADS); /* one for each caller, and one with helpers */
    ck_assert(!helpers.is_taken);
}
END_TEST

enum { MANY_CALLERS = 20 };

/* Starts a further call from within this one, until there are many. */
static uint64_t time_with_further_call(uint32_t threads)
{
    const struct block block = costly_block(1);

    (void)threads;
    if (scratches < MANY_CALLERS)
        ck_assert(inference_run(inference, &block, &helpers, NULL, NULL));
    return 0;
}

START_TEST(inference__many_callers_do_not_all_get_workspaces_for_a_large_pool)
{
    helpers.pool_size = THREAD_POOL_MAX;
    helpers.is_nested = _i;
    time_on = time_with_further_call;
    time_on(1);
    ck_assert_uint_eq(scratches, MANY_CALLERS);
    /* From outside, only one caller at a time can use the pool. */
    ck_assert_uint_eq(shared_scratches, _i ? 2 : 1);
}
END_TEST

static uint64_t time_on_idle_machine(uint32_t threads)
{
    return 20000000 / threads;
}

static uint64_t time_on_busy_machine(uint32_t threads)
{
    return 20000000 * (uint64_t)threads;
}

START_TEST(inference__finds_its_best_threads_unless_they_were_named)
{
    const struct {
        bool is_tuned;
        uint64_t (*time_on)(uint32_t threads);
        uint32_t best;
    } cases[] = {{true, time_on_idle_machine, THREADS},
                 {true, time_on_busy_machine, 1},
                 {false, time_on_busy_machine, THREADS}};
    const struct block block = costly_block(1);
    uint32_t on_best = 0;

    helpers.is_tuned = cases[_i].is_tuned;
    time_on = cases[_i].time_on;
    for (int i = 0; i < 1000; i++) {
        ck_assert(inference_run(inference, &block, &helpers, NULL, NULL));
        on_best += latest_limit == cases[_i].best;
    }
    ck_assert_uint_ge(on_best, helpers.is_tuned ? 800 : 1000);
}
END_TEST

START_TEST(inference__refuses_bytes_that_are_no_model_and_a_block_that_does_not_fit)
{
    const size_t parameters = nn_model_parameters(model);
    struct block block = costly_block(1);
    struct inference *other = NULL;
    size_t len, short_len;
    struct packed_model *whole = packed_model_new(parameters, json, sizeof json - 1, &len);
    struct packed_model *short_one = packed_model_new(7, json, sizeof json - 1, &short_len);

    ck_assert_int_eq(inference_open_packed(&other, whole, sizeof *whole - 1, &memory), NN_EINVAL);
    ck_assert_int_eq(inference_open_packed(&other, whole, len / 2, &memory), NN_EINVAL);
    ck_assert_int_eq(inference_open_packed(&other, whole, len - 1, &memory), NN_EINVAL);
    ck_assert_int_eq(inference_open_packed(&other, short_one, short_len, &memory), NN_EINVAL);
    ck_assert_ptr_null(other);
    block.k--;
    ck_assert(!inference_run(inference, &block, &helpers, NULL, NULL));
    free(short_one);
    free(whole);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("inference");
    TCase *leases = tcase_create("leases"), *models = tcase_create("models");
    SRunner *runner = srunner_create(suite);

    tcase_add_checked_fixture(leases, open_threads, close_threads);
    tcase_add_test(leases, lease__gets_the_threads_that_other_tiles_leave);
    tcase_add_test(leases, lease__computes_alone_until_the_pool_is_free);
    tcase_add_checked_fixture(models, open_threads, close_threads);
    tcase_add_checked_fixture(models, open_model, close_model);
    tcase_add_test(models, inference__a_lone_sample_shares_its_layers_and_keeps_its_bits);
    tcase_add_test(models, inference__little_work_wakes_no_thread);
    tcase_add_loop_test(models, inference__concurrent_callers_share_one_copy_of_the_weights, 0, 2);
    tcase_add_loop_test(models, inference__many_callers_do_not_all_get_workspaces_for_a_large_pool,
                        0, 2);
    tcase_add_loop_test(models, inference__finds_its_best_threads_unless_they_were_named, 0, 3);
    tcase_add_test(models,
                   inference__refuses_bytes_that_are_no_model_and_a_block_that_does_not_fit);
    tcase_set_timeout(leases, 120);
    tcase_set_timeout(models, 120);
    suite_add_tcase(suite, leases);
    suite_add_tcase(suite, models);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
