/* SPDX-License-Identifier: MIT */
/*
 * Every gradient of the library, as built and optimised, against central differences of a
 * reference network in double.
 */
#define _POSIX_C_SOURCE 200809L

#include "nn/nn.h"

#include "nets.h"
#include "reference.h"
#include "suite.h"

#include <float.h>
#include <math.h>
#include <string.h>

enum { BATCH_MAX = 33, PARAMETERS_MAX = 16384, OUTPUTS_MAX = 160, COMPARED_MAX = 50, NETS = 100 };

struct rig {
    struct ref_net ref;
    struct nn_model *model;
    struct nn_scratch *scratch;
    size_t parameters;
    float *weights, *gradient, *x;
    float targets[OUTPUTS_MAX * BATCH_MAX];
    uint32_t labels[BATCH_MAX];
    uint64_t ids[BATCH_MAX];
    struct nn_batch batch;
};

static struct nn_model *build(const struct nn_description *description)
{
    struct nn_model *model = NULL;
    struct nn_error error = {.text = ""};

    ck_assert_msg(nn_model_build(&model, description, &error) == 0, "%s: %s", error.key,
                  error.text);
    return model;
}

/* With an odd seed, a loss that takes targets gets some. */
static void rig_open(struct rig *rig, const struct nn_description *description, size_t batch,
                     uint64_t seed)
{
    struct nn_error error = {.text = ""};

    ck_assert_msg(nn_blas_open(NULL, &error) == 0, "%s", error.text);
    nn_thread_init();
    ref_open(&rig->ref, description);
    rig->model = build(description);
    rig->parameters = nn_model_parameters(rig->model);
    ck_assert_uint_eq(rig->parameters, rig->ref.parameters);
    ck_assert_uint_le(rig->parameters, PARAMETERS_MAX);
    ck_assert_uint_le(nn_model_outputs(rig->model), OUTPUTS_MAX);
    ck_assert_int_eq(nn_scratch_open(&rig->scratch, rig->model, batch), 0);
    rig->weights = nn_floats(rig->parameters);
    rig->gradient = nn_floats(rig->parameters);
    rig->x = nn_floats(batch * nn_model_inputs(rig->model));
    net_weights(rig->model, seed, rig->weights);
    for (size_t i = 0; i < rig->parameters; i++)
        rig->gradient[i] = 1e9f; /* what was there must not matter */
    for (size_t i = 0; i < batch * nn_model_inputs(rig->model); i++)
        rig->x[i] = 2.0f * net_value(seed + 1, i);
    for (size_t i = 0; i < batch; i++) {
        rig->labels[i] = (uint32_t)((i * 7 + seed) % nn_model_outputs(rig->model));
        rig->ids[i] = 1000 + i * i;
    }
    rig->batch = (struct nn_batch){.x = rig->x,
                                   .labels = rig->labels,
                                   .count = batch,
                                   .ids = rig->ids,
                                   .seed = seed,
                                   .step = 3};
    for (size_t i = 0; i < batch * nn_model_outputs(rig->model); i++)
        rig->targets[i] = 1.5f * net_value(seed + 2, i);
    if (seed % 2 == 1 && nn_model_loss(rig->model) != NN_CROSS_ENTROPY)
        rig->batch.targets = rig->targets;
}

static void rig_close(struct rig *rig)
{
    nn_scratch_free(rig->scratch);
    nn_model_free(rig->model);
    nn_floats_free(rig->weights);
    nn_floats_free(rig->gradient);
    nn_floats_free(rig->x);
}

/* By weight idx.  The step is so small that only by chance would it cross a kink of relu or of a
 * max pool, and the seeds are fixed. */
static double difference(const struct rig *rig, double *weights, size_t idx)
{
    const struct ref_run run = {.batch = &rig->batch, .weights = weights, .training = true};
    const double step = 1e-7, here = weights[idx];

    weights[idx] = here + step;
    const double above = ref_loss(&rig->ref, &run);
    weights[idx] = here - step;
    const double below = ref_loss(&rig->ref, &run);
    weights[idx] = here;
    return (above - below) / (2.0 * step);
}

static void check_outputs(const struct rig *rig, const double *weights, uint64_t seed)
{
    double outputs[OUTPUTS_MAX * BATCH_MAX];
    struct nn_result result;
    const struct ref_run run = {.batch = &rig->batch, .weights = weights, .outputs = outputs};
    const double loss = ref_loss(&rig->ref, &run);

    nn_evaluate(rig->scratch, rig->weights, &rig->batch, &result);
    ck_assert(result.finite);
    ck_assert_msg(fabs(result.loss - loss) <= 1e-5 * ((double)rig->batch.count + fabs(loss)),
                  "seed %llu: evaluated loss %g, not %g", (unsigned long long)seed, result.loss,
                  loss);
    const float *y = nn_infer(rig->scratch, rig->weights, &rig->batch);
    for (size_t i = 0; i < nn_model_outputs(rig->model) * rig->batch.count; i++)
        ck_assert_msg(fabs((double)y[i] - outputs[i]) <= 1e-5 * (1.0 + fabs(outputs[i])),
                      "seed %llu: output %zu is %g, not %g", (unsigned long long)seed, i,
                      (double)y[i], outputs[i]);
}

/* Some parameters of a large net, all of a small one. */
static void check_gradient(const struct rig *rig, double *weights, uint64_t seed)
{
    static double moves[PARAMETERS_MAX], expected[PARAMETERS_MAX];
    const size_t stride = 1 + rig->parameters / COMPARED_MAX;
    double largest = 0.0;

    memset(moves, 0, sizeof moves);
    ref_loss(&rig->ref,
             &(struct ref_run){
                 .batch = &rig->batch, .weights = weights, .training = true, .moves = moves});
    for (size_t i = seed % stride; i < rig->parameters; i += stride) {
        expected[i] = moves[i] + difference(rig, weights, i);
        largest = fmax(largest, fabs(expected[i]));
    }
    for (size_t i = seed % stride; i < rig->parameters; i += stride) {
        const double tolerance = 2e-5 + 1e-4 * fabs(expected[i]) + 2e-5 * largest;

        ck_assert_msg(fabs((double)rig->gradient[i] - expected[i]) <= tolerance,
                      "seed %llu parameter %zu: %.8g, by differences %.8g",
                      (unsigned long long)seed, i, (double)rig->gradient[i], expected[i]);
    }
}

/* Layers that are done together give what they give one by one, but for the order of a max pool and
 * the activation before it. */
static void check_unfused(const struct rig *rig, struct nn_description description, uint64_t seed)
{
    struct nn_scratch *scratch;
    struct nn_result result;
    double largest = 0.0;

    description.unfused = true;
    struct nn_model *model = build(&description);
    float *gradient = nn_floats(rig->parameters);
    ck_assert_int_eq(nn_scratch_open(&scratch, model, rig->batch.count), 0);
    nn_gradient(scratch, rig->weights, &rig->batch, gradient, &result);
    for (size_t i = 0; i < rig->parameters; i++)
        largest = fmax(largest, fabs((double)gradient[i]));
    for (size_t i = 0; i < rig->parameters; i++)
        ck_assert_msg(fabs((double)(rig->gradient[i] - gradient[i])) <= 1e-5 * largest,
                      "seed %llu parameter %zu: fused %.8g, unfused %.8g", (unsigned long long)seed,
                      i, (double)rig->gradient[i], (double)gradient[i]);
    nn_scratch_free(scratch);
    nn_model_free(model);
    nn_floats_free(gradient);
}

static void check_net(const struct nn_description *description, size_t batch, uint64_t seed)
{
    struct rig rig;
    struct nn_result result;
    static double weights[PARAMETERS_MAX];
    const struct ref_run run = {.batch = &rig.batch, .weights = weights, .training = true};

    rig_open(&rig, description, batch, seed);
    for (size_t i = 0; i < rig.parameters; i++)
        weights[i] = (double)rig.weights[i];
    nn_gradient(rig.scratch, rig.weights, &rig.batch, rig.gradient, &result);
    const double loss = ref_loss(&rig.ref, &run);
    ck_assert_msg(fabs(result.loss - loss) <= 1e-5 * ((double)batch + fabs(loss)),
                  "seed %llu: loss %g, not %g", (unsigned long long)seed, result.loss, loss);
    ck_assert_uint_eq(result.count, batch);
    ck_assert(result.finite);
    check_gradient(&rig, weights, seed);
    check_unfused(&rig, *description, seed);
    check_outputs(&rig, weights, seed);
    rig_close(&rig);
}

/* Each kind of layer between two dense ones, so that it gets a gradient and gives one. */
START_TEST(gradient__every_kind_against_differences)
{
    static const struct nn_layer kinds[] = {
        {.kind = NN_MAX_POOL, .kernel = {2, 2}},
        {.kind = NN_MAX_POOL, .kernel = {3, 2}, .stride = {2, 1}, .pad = {1, 1}},
        {.kind = NN_MAX_POOL, .kernel = {1, 2}, .stride = {2, 3}},
        {.kind = NN_AVG_POOL, .kernel = {2, 3}},
        {.kind = NN_AVG_POOL, .kernel = {3, 3}, .stride = {1, 2}, .pad = {2, 1}},
        {.kind = NN_GLOBAL_POOL},
        {.kind = NN_FLATTEN},
        {.kind = NN_RELU},
        {.kind = NN_LEAKY_RELU},
        {.kind = NN_LEAKY_RELU, .value = 0.3},
        {.kind = NN_SIGMOID},
        {.kind = NN_SIGMOID, .value = 2.5},
        {.kind = NN_TANH},
        {.kind = NN_TANH, .value = 1.7159},
        {.kind = NN_GELU},
        {.kind = NN_SILU},
        {.kind = NN_SOFTMAX},
        {.kind = NN_DROPOUT, .value = 0.5},
        {.kind = NN_DROPOUT},
        {.kind = NN_BATCH_NORM},
        {.kind = NN_BATCH_NORM, .no_bias = true},
        {.kind = NN_LAYER_NORM},
        {.kind = NN_LAYER_NORM, .no_bias = true},
        {.kind = NN_ADD, .with = "a"},
        {.kind = NN_CONCAT, .with = "a"},
    };
    static const struct nn_shape shapes[] = {{3, 5, 7}, {1, 4, 3}, {13, 3, 3}};
    static const size_t batches[] = {1, 2, 7, BATCH_MAX};

    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        for (size_t j = 0; j < 12; j++) {
            /* A norm of the sample is the way for a gradient to reach an image. */
            const struct nn_layer layers[] = {{.kind = NN_LAYER_NORM, .name = "a"},
                                              {.kind = NN_TANH},
                                              kinds[i],
                                              {.kind = NN_SIGMOID},
                                              {.kind = NN_DENSE, .units = 4}};
            const struct nn_description description = {
                .input = shapes[j % 3], .layers = layers, .count = 5};

            check_net(&description, batches[j / 3], 100 * i + j);
        }
    }
}
END_TEST

/* Alone, and with the pools and activations that are done together with it. */
START_TEST(gradient__convolutions)
{
    static const struct nn_layer convs[] = {
        {.kind = NN_CONV, .units = 5, .kernel = {3, 3}},
        {.kind = NN_CONV, .units = 1, .kernel = {1, 1}},
        {.kind = NN_CONV, .units = 17, .kernel = {2, 5}, .pad = {1, 2}, .no_bias = true},
        {.kind = NN_CONV, .units = 4, .kernel = {3, 2}, .stride = {2, 3}, .pad = {2, 1}},
        {.kind = NN_CONV, .units = 6, .kernel = {3, 3}, .pad = {1, 1}, .groups = 2},
        {.kind = NN_CONV, .units = 8, .kernel = {4, 3}, .stride = {1, 2}, .groups = 4},
    };
    static const struct nn_layer behind[][2] = {
        {{.kind = NN_FLATTEN}, {.kind = NN_FLATTEN}},
        {{.kind = NN_MAX_POOL, .kernel = {2, 1}}, {.kind = NN_TANH}},
        {{.kind = NN_SIGMOID}, {.kind = NN_MAX_POOL, .kernel = {1, 2}}},
        {{.kind = NN_RELU}, {.kind = NN_AVG_POOL, .kernel = {2, 2}}},
    };
    static const size_t batches[] = {1, 3, BATCH_MAX};

    for (size_t i = 0; i < sizeof convs / sizeof convs[0] * 12; i++) {
        const struct nn_layer *pair = behind[i % 4];
        const struct nn_layer layers[] = {{.kind = NN_LAYER_NORM},
                                          convs[i / 12],
                                          pair[0],
                                          pair[1],
                                          {.kind = NN_DENSE, .units = 3}};

        check_net(&(struct nn_description){.input = {4, 6, 7}, .layers = layers, .count = 5},
                  batches[i / 4 % 3], i);
    }
}
END_TEST

START_TEST(gradient__every_loss)
{
    static const struct nn_loss losses[] = {
        {NN_CROSS_ENTROPY, 0.0}, {NN_CROSS_ENTROPY, 0.1}, {NN_CROSS_ENTROPY, 1.0}, {NN_MSE, 0.0},
        {NN_BCE, 0.0},           {NN_HUBER, 0.0},         {NN_HUBER, 0.2},
    };
    static const struct nn_layer layers[] = {
        {.kind = NN_DENSE, .units = 11}, {.kind = NN_TANH}, {.kind = NN_DENSE, .units = 7}};

    for (size_t i = 0; i < sizeof losses / sizeof losses[0]; i++) {
        const struct nn_description description = {
            .input = {5, 1, 1}, .layers = layers, .count = 3, .loss = losses[i]};

        for (size_t batch = 1; batch <= BATCH_MAX; batch += 16)
            for (uint64_t odd = 0; odd < 2; odd++)
                check_net(&description, batch, 2 * (i + batch) + odd);
    }
}
END_TEST

/* The loss takes it upon itself, but who infers gets it. */
START_TEST(gradient__a_last_softmax)
{
    static const struct nn_layer layers[] = {{.kind = NN_DENSE, .units = 5}, {.kind = NN_SOFTMAX}};
    struct nn_description description = {.input = {3, 1, 1}, .layers = layers, .count = 2};

    check_net(&description, BATCH_MAX, 1);
    description.loss.kind = NN_MSE;
    check_net(&description, BATCH_MAX, 2);
}
END_TEST

/* The seed that fails is in the message. */
START_TEST(gradient__random_networks)
{
    for (uint64_t seed = 1000; seed < 1000 + NETS; seed++) {
        struct net net;

        net_draw(&net, seed);
        check_net(&net.description, 1 + seed * 7 % 19, seed);
    }
}
END_TEST

/* The plan leaves the gradients of a join's inputs in its own, and must not let one change another.
 */
START_TEST(gradient__joins_that_share_memory)
{
    for (uint64_t seed = 0; seed < 5 * NETS; seed++) {
        struct net net;
        struct rig rig;
        struct nn_result result;

        net_draw_joins(&net, seed);
        rig_open(&rig, &net.description, 5, seed);
        rig.batch.count = 2 + seed % 4; /* also fewer samples than the scratch is laid out for */
        nn_gradient(rig.scratch, rig.weights, &rig.batch, rig.gradient, &result);
        check_unfused(&rig, net.description, seed);
        rig_close(&rig);
    }
}
END_TEST

/* The samples are large enough for partial sums, and do not fill their last vector. */
START_TEST(gradient__fast_math)
{
    static const struct nn_layer layers[] = {
        {.kind = NN_LAYER_NORM}, {.kind = NN_TANH, .value = 4.0}, {.kind = NN_SOFTMAX},
        {.kind = NN_LAYER_NORM}, {.kind = NN_DENSE, .units = 3},  {.kind = NN_DENSE, .units = 131},
        {.kind = NN_SOFTMAX}};
    static const size_t batches[] = {1, 2, 7, BATCH_MAX};
    const struct nn_description description = {
        .input = {3, 7, 7}, .layers = layers, .count = 7, .fast_math = true};

    for (size_t i = 0; i < sizeof batches / sizeof *batches; i++)
        check_net(&description, batches[i], i);
}
END_TEST

static const struct nn_layer small_layers[] = {
    {.kind = NN_DENSE, .units = 9}, {.kind = NN_RELU}, {.kind = NN_DENSE, .units = 4}};
static const struct nn_description small = {.input = {6, 1, 1}, .layers = small_layers, .count = 3};
enum { SMALL_INPUTS = 6 };

START_TEST(gradient__is_the_sum_over_samples)
{
    struct rig rig;
    struct nn_result result;
    double sum[PARAMETERS_MAX] = {0};
    double loss = 0.0;
    uint64_t correct = 0;

    rig_open(&rig, &small, BATCH_MAX, 5);
    size_t parameters = rig.parameters;
    for (size_t i = 0; i < BATCH_MAX; i++) {
        float x[SMALL_INPUTS];

        for (size_t j = 0; j < SMALL_INPUTS; j++)
            x[j] = rig.x[j * BATCH_MAX + i];
        const struct nn_batch one = {.x = x, .labels = rig.labels + i, .count = 1};
        nn_gradient(rig.scratch, rig.weights, &one, rig.gradient, &result);
        for (size_t j = 0; j < parameters; j++)
            sum[j] += (double)rig.gradient[j];
        loss += result.loss;
        correct += result.correct;
    }
    const struct nn_batch all = {.x = rig.x, .labels = rig.labels, .count = BATCH_MAX};
    nn_gradient(rig.scratch, rig.weights, &all, rig.gradient, &result);
    for (size_t j = 0; j < parameters; j++)
        ck_assert_double_eq_tol((double)rig.gradient[j], sum[j], 1e-5);
    ck_assert_double_eq_tol(result.loss, loss, 1e-5);
    ck_assert_uint_eq(result.correct, correct);
    ck_assert_uint_gt(correct, 0);
    ck_assert_uint_lt(correct, BATCH_MAX);
    rig_close(&rig);
}
END_TEST

/* Equal outputs: the first counts. */
START_TEST(gradient__first_of_equals_is_the_answer)
{
    struct rig rig;
    struct nn_result result;

    rig_open(&rig, &small, 4, 1);
    memset(rig.weights, 0, nn_model_parameters(rig.model) * sizeof *rig.weights);
    for (uint32_t label = 0; label < 4; label++) {
        for (int i = 0; i < 4; i++)
            rig.labels[i] = label;
        nn_evaluate(rig.scratch, rig.weights,
                    &(struct nn_batch){.x = rig.x, .labels = rig.labels, .count = 4}, &result);
        ck_assert_uint_eq(result.correct, label == 0 ? 4 : 0);
        ck_assert_double_eq_tol(result.loss, 4.0 * log(4.0), 1e-12);
    }
    rig_close(&rig);
}
END_TEST

/* Both outputs have to be on the right side of a half, and only a sigmoid has sides. */
START_TEST(gradient__a_sigmoid_is_right_on_its_targets_side)
{
    static const float targets[2 * 4] = {1, 1, 0, 0.4f, 0, 1, 0, 0.6f};
    static const struct nn_layer layer = {.kind = NN_DENSE, .units = 2};
    struct nn_description net = {.input = {1, 1, 1}, .layers = &layer, .count = 1};

    for (int kind = NN_MSE; kind < NN_LOSSES; kind++) {
        struct rig rig;
        struct nn_result result;

        net.loss.kind = (enum nn_loss_kind)kind;
        rig_open(&rig, &net, 4, 1);
        memset(rig.weights, 0, rig.parameters * sizeof *rig.weights);
        rig.weights[2] = 0.1f; /* the biases: 0.52 and 0.48 */
        rig.weights[3] = -0.1f;
        nn_evaluate(rig.scratch, rig.weights,
                    &(struct nn_batch){.x = rig.x, .targets = targets, .count = 4}, &result);
        ck_assert_uint_eq(result.correct, kind == NN_BCE ? 1 : 0);
        rig_close(&rig);
    }
}
END_TEST

static bool is_finite_with(struct rig *rig, float *place, float value)
{
    const struct nn_batch batch = {.x = rig->x, .labels = rig->labels, .count = 5};
    struct nn_result result;
    float before = *place;

    *place = value;
    nn_gradient(rig->scratch, rig->weights, &batch, rig->gradient, &result);
    *place = before;
    return result.finite;
}

START_TEST(gradient__tells_what_is_not_finite)
{
    struct rig rig;

    rig_open(&rig, &small, 5, 3);
    ck_assert(is_finite_with(&rig, &rig.x[0], 0.5f));
    for (size_t i = 0; i < 5 * SMALL_INPUTS; i++) {
        ck_assert(!is_finite_with(&rig, &rig.x[i], NAN));
        ck_assert(!is_finite_with(&rig, &rig.x[i], INFINITY));
    }
    for (size_t i = 0; i < nn_model_parameters(rig.model); i++) {
        ck_assert(!is_finite_with(&rig, &rig.weights[i], NAN));
        ck_assert(is_finite_with(&rig, &rig.weights[i], 3.0f));
    }
    rig_close(&rig);
}
END_TEST

START_TEST(gradient__evaluation_tells_it_too)
{
    struct rig rig;
    struct nn_result result;

    rig_open(&rig, &small, 5, 3);
    const struct nn_batch batch = {.x = rig.x, .labels = rig.labels, .count = 5};
    nn_evaluate(rig.scratch, rig.weights, &batch, &result);
    ck_assert(result.finite);
    rig.weights[0] = INFINITY;
    nn_evaluate(rig.scratch, rig.weights, &batch, &result);
    ck_assert(!result.finite);
    rig_close(&rig);
}
END_TEST

/* Outputs, loss and deltas are finite, and only the product of the last step is not. */
START_TEST(gradient__overflow_of_the_weight_gradient_is_seen)
{
    static const struct nn_layer layer = {.kind = NN_DENSE, .units = 2, .no_bias = true};
    static const struct nn_description net = {
        .input = {1, 1, 1}, .layers = &layer, .count = 1, .loss = {NN_MSE, 0.0}};
    struct rig rig;
    struct nn_result result;

    rig_open(&rig, &net, 2, 3);
    rig.labels[0] = rig.labels[1] = 0;
    rig.x[0] = rig.x[1] = FLT_MAX / 4.0f;
    rig.weights[0] = rig.weights[1] = 16.0f / (FLT_MAX / 4.0f);
    const struct nn_batch batch = {.x = rig.x, .labels = rig.labels, .count = 2};
    nn_evaluate(rig.scratch, rig.weights, &batch, &result);
    ck_assert(result.finite);
    nn_gradient(rig.scratch, rig.weights, &batch, rig.gradient, &result);
    ck_assert(isinf(rig.gradient[0]));
    ck_assert(!result.finite);
    /* Large and still finite: the bound does not settle it, the gradient itself does. */
    rig.x[0] = FLT_MAX / 8.0f;
    rig.x[1] = -rig.x[0];
    rig.weights[0] = rig.weights[1] = 0.0f;
    nn_gradient(rig.scratch, rig.weights, &batch, rig.gradient, &result);
    ck_assert(result.finite);
    rig_close(&rig);
}
END_TEST

START_TEST(gradient__without_what_the_loss_wants_is_an_error)
{
    struct rig rig;
    struct nn_result result = {.count = 77};

    rig_open(&rig, &small, 5, 3);
    const struct nn_batch neither = {.x = rig.x, .count = 5};
    const struct nn_batch numbers = {
        .x = rig.x, .labels = rig.labels, .targets = rig.targets, .count = 5};
    const uint32_t too_large[5] = {0, 0, 0, 0, 1 << 20};
    const struct nn_batch stranger = {.x = rig.x, .labels = too_large, .count = 5};
    for (int i = 0; i < 3; i++) {
        const struct nn_batch *batch = i == 0 ? &neither : i == 1 ? &numbers : &stranger;

        ck_assert_int_eq(nn_gradient(rig.scratch, rig.weights, batch, rig.gradient, &result),
                         NN_EINVAL);
        ck_assert_int_eq(nn_evaluate(rig.scratch, rig.weights, batch, &result), NN_EINVAL);
    }
    ck_assert_uint_eq(result.count, 77);
    ck_assert_ptr_nonnull(nn_infer(rig.scratch, rig.weights, &neither));
    rig_close(&rig);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        gradient__every_kind_against_differences,
        gradient__convolutions,
        gradient__every_loss,
        gradient__a_last_softmax,
        gradient__random_networks,
        gradient__joins_that_share_memory,
        gradient__fast_math,
        gradient__is_the_sum_over_samples,
        gradient__first_of_equals_is_the_answer,
        gradient__a_sigmoid_is_right_on_its_targets_side,
        gradient__tells_what_is_not_finite,
        gradient__evaluation_tells_it_too,
        gradient__overflow_of_the_weight_gradient_is_seen,
        gradient__without_what_the_loss_wants_is_an_error,
    };

    return RUN_SUITE("gradient", tests);
}
