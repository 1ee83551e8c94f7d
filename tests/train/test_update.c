/* SPDX-License-Identifier: MIT */
/* Clipping and gathering on several threads, against libnn's serial functions. */
#include "problem.h"

#include <nn/internal/shared_update.h>
#include <tests/nn/suite.h>
#include <train/samples.h>
#include <train/update.h>

#include <math.h>
#include <string.h>

enum { THREADS = 3, SAMPLES = 37, SIDE = 24, CHANNELS = 3, INPUTS = CHANNELS * SIDE * SIDE };

static struct problem *problem;
static struct leaves *leaves;
static size_t parameters;
static float *gradient;

/* The running statistics of its batch norm lie between the tensors that are clipped. */
static void open_problem(void)
{
    static const struct nn_layer layers[] = {
        {.kind = NN_DENSE, .units = 70}, {.kind = NN_BATCH_NORM}, {.kind = NN_DENSE, .units = 300}};
    const struct nn_description description = {
        .input = {CHANNELS, SIDE, SIDE}, .layers = layers, .count = 3};
    const struct schedule schedule = {
        .samples = SAMPLES, .batch = SAMPLES, .leaf = SAMPLES, .epochs = 1};

    problem = problem_open(&description, &schedule);
    const struct leaves_config config = problem_config(problem, THREADS).leaves;
    struct nn_error error;

    ck_assert_int_eq(leaves_open(&leaves, &config, &error), 0);
    parameters = nn_model_parameters(problem->model);
    gradient = nn_floats(parameters);
}

static void close_problem(void)
{
    nn_floats_free(gradient);
    leaves_free(leaves);
    problem_close(problem);
}

static void draw_gradient(uint64_t seed)
{
    for (size_t i = 0; i < parameters; i++) {
        uint32_t words[4];

        nn_philox(seed, i, 0, words);
        gradient[i] = ldexpf((float)(int32_t)words[0], -31 - (int)(words[1] % 12));
    }
}

static void expect_serial_step(double clip)
{
    const struct nn_optim optim = {.kind = NN_SGD, .lr = 1, .clip = clip};
    float *serial = nn_floats(parameters), *shared = nn_floats(parameters);

    nn_optim_apply(&optim, problem->model, 1, 1, serial, gradient, NULL);
    update_apply(
        leaves, &optim,
        (struct nn_update){.step = 1, .samples = 1, .weights = shared, .grad_sum = gradient});
    ck_assert(memcmp(shared, serial, parameters * sizeof *serial) == 0);
    nn_floats_free(serial);
    nn_floats_free(shared);
}

START_TEST(update__clipped_steps_have_the_serial_bits)
{
    open_problem();
    for (uint64_t seed = 0; seed < 4; seed++) {
        draw_gradient(seed);
        expect_serial_step(0.3);
        expect_serial_step(1e9);
    }
    gradient[5] = INFINITY;
    expect_serial_step(0.3);
    gradient[5] = NAN;
    expect_serial_step(0.3);
    close_problem();
}
END_TEST

/* Halfway between two floats, the last bit of the sum of squares decides the gradient's scale. */
START_TEST(update__a_factor_between_two_floats_is_rounded_as_on_one_thread)
{
    const double halfway = 0.75 + 0x1p-25;

    open_problem();
    for (uint64_t seed = 0; seed < 8; seed++) {
        draw_gradient(seed);
        const double norm =
            1 / nn_optim_clip(&(struct nn_optim){.clip = 1}, problem->model, 1, gradient);
        const struct nn_optim optim = {.clip = halfway * norm};
        const struct nn_update update = {.samples = 1, .grad_sum = gradient};
        const double serial = nn_optim_clip(&optim, problem->model, 1, gradient);
        const double shared =
            nn_optim_clip_shared(&optim, problem->model, &update, &leaves_threads(leaves)->for_nn);

        ck_assert_double_eq_tol(serial, halfway, 1e-15);
        ck_assert_mem_eq(&shared, &serial, sizeof serial);
    }
    close_problem();
}
END_TEST

START_TEST(samples__threads_gather_and_augment_a_leaf_as_one_does)
{
    const struct nn_augment augment = {PROBLEM_SEED, CHANNELS, SIDE, SIDE, 3, 0.5};
    struct sample_buffers buffers;
    uint32_t labels[SAMPLES];
    uint64_t ids[SAMPLES];

    open_problem();
    struct leaves_config config = *leaves_config(leaves);
    static struct order order;
    float *x = nn_floats((size_t)INPUTS * SAMPLES);

    config.augment = (struct body_augment){
        .channels = CHANNELS, .height = SIDE, .width = SIDE, .shift = 3, .flip = 0.5};
    for (uint32_t i = 0; i < SAMPLES; i++)
        ids[i] = nn_order(PROBLEM_SEED, 2, SAMPLES, i);
    ck_assert_int_eq(nn_dataset_gather(problem->train, &config.normalize, ids, SAMPLES, x, labels),
                     0);
    nn_augment(&augment, &config.normalize, 2, ids, SAMPLES, x);
    ck_assert_int_eq(samples_open(&buffers, problem->model, SAMPLES), 0);
    order_init(&order, config.seed, config.schedule.samples);
    const struct nn_batch batch =
        samples_for_training(&buffers, &config, &order, &(struct leaves_work){.epoch = 2},
                             (struct slice){0, SAMPLES}, leaves_threads(leaves));

    ck_assert_mem_eq(batch.x, x, sizeof *x * INPUTS * SAMPLES);
    ck_assert_mem_eq(batch.labels, labels, sizeof labels);
    samples_close(&buffers);
    nn_floats_free(x);
    close_problem();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {update__clipped_steps_have_the_serial_bits,
                                  update__a_factor_between_two_floats_is_rounded_as_on_one_thread,
                                  samples__threads_gather_and_augment_a_leaf_as_one_does};

    return RUN_SUITE("update", tests);
}
