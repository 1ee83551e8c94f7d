/* SPDX-License-Identifier: MIT */
/* What the seeded graphs do not reach on a device with ample memory. */
#include "graphs.h"
#include "nn/src/gpu/executor.h"
#include "outcome.h"
#include "tests/nn/suite.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { ALL_CHECKS = (1u << CHECKS) - 1 };

static struct nn_device *acquire(void)
{
    struct nn_error error = {.text = ""};
    struct nn_device *device = NULL;

    nn_thread_init();
    ck_assert_msg(nn_device_acquire(&device, NN_DEVICE_CUDA, 0, &error) == 0, "%s", error.text);
    return device;
}

static struct nn_executor *open_executor(struct nn_device *device, const struct workload *workload)
{
    struct nn_error error = {.text = ""};
    struct nn_executor *executor = NULL;

    ck_assert_msg(nn_executor_open(&executor, device, &workload->config, &error) == 0, "%s",
                  error.text);
    return executor;
}

/* Small models, so that a test can repeat them. */
static void open_seed(struct workload *out, uint64_t seed)
{
    const uint32_t kinds = 1u << NN_RELU | 1u << NN_BATCH_NORM | 1u << NN_DROPOUT;

    workload_open(out, &(struct workload_options){LIST_SMALL, seed, kinds, .may_round = false});
}

struct economies {
    bool keeps_some_samples, keeps_no_samples, takes_several_passes;
};

static void note_economies(struct economies *seen, const struct nn_executor *executor)
{
    const struct row_store *rows = &executor->train;
    const size_t leaves = leaves_in(executor->config.batch_max, executor->config.leaf);
    const size_t passes = leaves_in(leaves, executor->resident.pass_leaves);

    seen->keeps_no_samples |= rows->region.count == 0;
    seen->keeps_some_samples |=
        rows->region.count > 0 &&
        rows->region.count < nn_dataset_count(rows->data) * rows->row_floats;
    seen->takes_several_passes |= passes > 2;
}

/* Gives the executor less than it last took, until it is refused. */
static void shrink_memory(struct nn_device *device, const struct workload *workload,
                          struct economies *seen)
{
    struct nn_executor *executor = open_executor(device, workload);
    const uint64_t ample = device->allocation_max;
    struct nn_error error = {.text = ""};
    struct outcome expected, got;
    int err = 0;

    outcome_open(&expected, &backend_cpu, NULL, workload, ALL_CHECKS);
    for (int round = 0; err == 0; round++) {
        device->allocation_max = device->used_len * (round % 2 == 0 ? 15 : 11) / 16;
        nn_executor_free(executor);
        err = nn_executor_open(&executor, device, &workload->config, &error);
        if (err < 0)
            break;
        note_economies(seen, executor);
        outcome_open(&got, &backend_device, device, workload, ALL_CHECKS);
        ck_assert(outcome_matches(&got, &expected, workload, stderr));
        outcome_close(&got);
    }
    ck_assert_int_eq(err, NN_ENOMEM);
    ck_assert_ptr_nonnull(strstr(error.text, "its driver does not allocate"));
    ck_assert_uint_eq(device->used_len, 0);
    outcome_close(&expected);
    device->allocation_max = ample;
}

START_TEST(executor__less_memory_changes_no_bit)
{
    struct nn_device *device = acquire();
    struct economies seen = {false};

    for (uint64_t seed = 0, tried = 0; tried < 3; seed++) {
        struct workload workload;

        open_seed(&workload, seed);
        if (workload.config.leaf >= 8 && workload.config.batch_max > 4 * workload.config.leaf) {
            shrink_memory(device, &workload, &seen);
            tried++;
        }
        workload_close(&workload);
    }
    ck_assert(seen.keeps_some_samples);
    ck_assert(seen.keeps_no_samples);
    ck_assert(seen.takes_several_passes);
    nn_device_release(device);
}
END_TEST

static uint64_t gradient_hash(struct nn_executor *executor, const struct workload *workload,
                              uint32_t samples)
{
    const size_t parameters = nn_model_parameters(workload->model);
    struct nn_result *results = calloc(samples, sizeof *results);
    float *gradient = nn_floats(parameters);

    ck_assert_int_eq(
        nn_executor_gradient(executor, &(struct nn_share){.count = samples}, gradient, results), 0);
    const uint64_t hash = nn_hash64(gradient, parameters * sizeof *gradient);

    nn_floats_free(gradient);
    free(results);
    return hash;
}

/* Returns the rows that are on the device before the first gradient. */
static uint32_t check_preloaded_gradient(struct nn_device *device, const struct workload *workload,
                                         bool lacks_a_row)
{
    const uint32_t batch = workload->config.batch_max;
    uint64_t hashes[2];
    uint32_t rows = 0;

    for (int preloads = 0; preloads < 2; preloads++) {
        struct nn_executor *executor = open_executor(device, workload);

        executor->train.region.count -= lacks_a_row * executor->train.row_floats;
        for (size_t slot = 0; preloads && slot < SLOTS; slot++) /* it then takes several pieces */
            executor->slots[slot].rows.capacity = batch * executor->train.row_floats;
        if (preloads)
            ck_assert_int_eq(nn_executor_preload(executor), 0);
        rows = executor->train.count;
        ck_assert_int_eq(nn_executor_store(executor, NN_WEIGHTS, workload->weights), 0);
        hashes[preloads] = gradient_hash(executor, workload, batch);
        nn_executor_free(executor);
    }
    ck_assert_uint_eq(hashes[0], hashes[1]);
    return rows;
}

START_TEST(executor__preloads_all_samples_or_none_and_changes_no_bit)
{
    struct nn_device *device = acquire();

    for (uint64_t seed = 0; seed < 3; seed++) {
        struct workload workload;

        open_seed(&workload, seed);
        ck_assert_uint_eq(check_preloaded_gradient(device, &workload, false),
                          nn_dataset_count(workload.config.train));
        ck_assert_uint_eq(check_preloaded_gradient(device, &workload, true), 0);
        workload_close(&workload);
    }
    nn_device_release(device);
}
END_TEST

START_TEST(executor__records_a_program_again_after_dropping_it)
{
    enum { SIZES = CACHED_PROGRAMS + 2 };
    struct nn_device *device = acquire();
    struct workload workload;
    uint64_t hashes[SIZES];

    open_seed(&workload, 1);
    workload.config.batch_max = SIZES;
    ck_assert_uint_ge(workload.config.epoch_samples, SIZES);
    struct nn_executor *executor = open_executor(device, &workload);

    ck_assert_int_eq(nn_executor_store(executor, NN_WEIGHTS, workload.weights), 0);
    for (uint32_t i = 0; i < SIZES; i++)
        hashes[i] = gradient_hash(executor, &workload, i + 1);
    for (uint32_t i = 0; i < SIZES; i++) {
        ck_assert_uint_eq(gradient_hash(executor, &workload, i + 1), hashes[i]);
        ck_assert(i == 0 || hashes[i] != hashes[i - 1]);
    }
    nn_executor_free(executor);
    workload_close(&workload);
    nn_device_release(device);
}
END_TEST

/* The clip at which the gradient's scale lies halfway between two floats, so that the last bit of
 * the sum of squares decides. */
static double critical_clip(const struct workload *workload, const float *gradient)
{
    const uint32_t samples = workload->share.count;
    const double tiny = 0x1p-40;
    const double factor =
        nn_optim_clip(&(struct nn_optim){.clip = tiny}, workload->model, samples, gradient);
    const float below = 0.3f / (float)samples;
    const double scale = ((double)below + (double)nextafterf(below, 1.0f)) / 2.0;

    return tiny / factor * scale * samples;
}

static void check_critical_clips(struct nn_device *device, uint64_t seed)
{
    enum { ULPS = 6 };
    struct workload workload;

    open_seed(&workload, seed);
    const size_t parameters = nn_model_parameters(workload.model), len = parameters * sizeof(float);
    struct nn_executor *executor = open_executor(device, &workload);
    float *gradient = nn_floats(parameters), *expected = nn_floats(parameters);
    struct nn_result *results = calloc(workload.share.count, sizeof *results);
    uint64_t hashes[2 * ULPS];
    struct nn_step step = {
        .share = workload.share, .optim = {.lr = 1e6}, .number = 1, .results = results};
    size_t finite;

    nn_executor_store(executor, NN_WEIGHTS, workload.weights);
    ck_assert_int_eq(nn_executor_gradient(executor, &step.share, gradient, results), 0);
    step.optim.clip = critical_clip(&workload, gradient) * (1.0 - ULPS * 0x1p-53);
    for (size_t i = 0; i < 2 * ULPS; i++) {
        memcpy(expected, workload.weights, len);
        nn_optim_apply(&step.optim, workload.model, 1, step.share.count, expected, gradient, NULL);
        step.hash = &hashes[i];
        nn_executor_store(executor, NN_WEIGHTS, workload.weights);
        ck_assert_int_eq(nn_executor_train(executor, &step, 1, &finite), 0);
        ck_assert_uint_eq(hashes[i], nn_hash64(expected, len));
        step.optim.clip = nextafter(step.optim.clip, INFINITY);
    }
    ck_assert_uint_ne(hashes[0], hashes[2 * ULPS - 1]);
    free(results);
    nn_floats_free(expected);
    nn_floats_free(gradient);
    nn_executor_free(executor);
    workload_close(&workload);
}

START_TEST(executor__clips_as_the_cpu_where_the_order_of_the_squares_matters)
{
    struct nn_device *device = acquire();

    for (uint64_t seed = 0; seed < 12; seed++)
        check_critical_clips(device, seed);
    nn_device_release(device);
}
END_TEST

static int prove_seed(struct nn_device *device, uint64_t seed, struct nn_error *error)
{
    struct workload workload;

    workload_open(&workload, &(struct workload_options){LIST_SMALL, seed, UINT32_MAX, false});
    struct nn_executor *executor = open_executor(device, &workload);
    const int err = nn_executor_prove(executor, &workload.steps[0].optim);

    *error = *nn_executor_error(executor);
    ck_assert_int_eq(nn_executor_store(executor, NN_WEIGHTS, workload.weights), err);
    nn_executor_free(executor);
    workload_close(&workload);
    return err;
}

START_TEST(proof__passes_on_a_sound_device)
{
    struct nn_device *device = acquire();
    struct nn_error error;

    for (uint64_t seed = 0; seed < 20; seed++)
        ck_assert_msg(prove_seed(device, seed, &error) == 0, "seed %d: %s", (int)seed, error.text);
    nn_device_release(device);
}
END_TEST

START_TEST(proof__fails_for_good_on_a_device_that_rounds_differently)
{
    struct nn_error error;

    setenv("STAND_IN_WRONG_BITS", "1", 1);
    struct nn_device *device = acquire();

    for (uint64_t seed = 0; seed < 5; seed++) {
        ck_assert_int_eq(prove_seed(device, seed, &error), NN_EDEVICE);
        ck_assert_ptr_nonnull(strstr(error.text, "computes other bits than the CPU"));
    }
    nn_device_release(device);
    unsetenv("STAND_IN_WRONG_BITS");
}
END_TEST

START_TEST(proof__fails_on_a_device_that_keeps_subnormal_numbers)
{
    struct nn_error error;

    setenv("STAND_IN_WRONG_BITS", "2", 1);
    struct nn_device *device = acquire();

    ck_assert_int_eq(prove_seed(device, 0, &error), NN_EDEVICE);
    ck_assert_ptr_nonnull(strstr(error.text, "subnormal numbers"));
    nn_device_release(device);
    unsetenv("STAND_IN_WRONG_BITS");
}
END_TEST

/* Returns the floats of pinned memory for the outputs, or 0 if the model is refused. */
static size_t open_json(const char *json, uint32_t batch, struct nn_error *error)
{
    struct nn_device *device = acquire();
    struct nn_executor *executor = NULL;
    struct nn_model *model;
    size_t floats = 0;

    ck_assert_int_eq(nn_model_open(&model, json, strlen(json), error), 0);
    const struct nn_executor_config config = {.model = model, .leaf = batch, .batch_max = batch};

    if (nn_executor_open(&executor, device, &config, error) == 0)
        floats = (size_t)(executor->slots[0].rows.floats - executor->slots[0].outputs);
    nn_executor_free(executor);
    nn_model_free(model);
    nn_device_release(device);
    return floats;
}

START_TEST(executor__pins_little_memory_for_many_classes)
{
    struct nn_error error;
    const size_t floats =
        open_json("{\"input\":[4],\"layers\":[{\"dense\":30000}],\"loss\":\"mse\"}", 0, &error);

    ck_assert_uint_ge(floats, 30000);
    ck_assert_uint_le(floats, 4 << 20);
}
END_TEST

START_TEST(executor__names_its_limit_for_a_leaf_that_no_card_takes)
{
    struct nn_error error;

    ck_assert_uint_eq(open_json("{\"input\":[1,256,256],\"layers\":[{\"conv\":64,\"kernel\":1},"
                                "\"global_pool\"],\"loss\":\"mse\"}",
                                1024, &error),
                      0);
    ck_assert_ptr_nonnull(strstr(error.text, "too large for any card"));
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        executor__less_memory_changes_no_bit,
        executor__preloads_all_samples_or_none_and_changes_no_bit,
        executor__records_a_program_again_after_dropping_it,
        executor__clips_as_the_cpu_where_the_order_of_the_squares_matters,
        proof__passes_on_a_sound_device,
        executor__pins_little_memory_for_many_classes,
        executor__names_its_limit_for_a_leaf_that_no_card_takes,
        /* These two need the stand-in. */
        proof__fails_for_good_on_a_device_that_rounds_differently,
        proof__fails_on_a_device_that_keeps_subnormal_numbers,
    };
    const size_t count =
        sizeof tests / sizeof(const TTest *) - (getenv("GRADWIRE_REAL_CARD") ? 2 : 0);

    return run_suite("executor", tests, count);
}
