/* SPDX-License-Identifier: MIT */
/* Groups of leaves and skipped zeros against single leaves that skip nothing, bit for bit. */
#include "nn/internal/group.h"

#include "backward_threads.h"
#include "nn/src/cpu/ops/dense.h"
#include "nn/src/cpu/ops/dense_panels.h"
#include "nn/src/model/model.h"
#include "nn/tuning.h"
#include "suite.h"

#include <math.h>
#include <string.h>

#define COUNT(array) (sizeof(array) / sizeof *(array))

enum { LEAVES = 3, LEAF_MAX = 70 };

/* A leaf that needs two masks for a unit, a short one, and one that is summed in another order. */
static const size_t leaf_samples[LEAVES] = {LEAF_MAX, 19, 1};

enum numbers { ORDINARY, TINY, SOME_NOT_FINITE };

static uint32_t draw(void)
{
    static uint64_t counter;
    uint32_t words[4];

    nn_philox(5, counter++, 0, words);
    return words[0];
}

/* Of every `period` values all but about one are +0, -0 or subnormal.  The product of two tiny
 * values underflows. */
static void fill(float *to, size_t count, uint32_t period, enum numbers numbers)
{
    static const float zeros[] = {0.0f, -0.0f, 1e-40f, -1e-40f};
    static const float not_finite[] = {INFINITY, -INFINITY, NAN};

    for (size_t i = 0; i < count; i++) {
        const uint32_t bits = draw();
        const float value = (float)(bits >> 16) / 65536.0f - 0.5f;

        to[i] = numbers == TINY ? value * 2e-19f : value;
        if ((bits >> 2) % period != 0)
            to[i] = zeros[bits % COUNT(zeros)];
    }
    for (size_t i = 0; numbers == SOME_NOT_FINITE && count > 0 && i < COUNT(not_finite); i++)
        to[draw() % count] = not_finite[i];
}

/* Which of two NaNs an operation returns is up to the compiler and the processor. */
static void assert_same_bits(const float *got, const float *expected, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        uint32_t got_bits, expected_bits;

        memcpy(&got_bits, got + i, sizeof got_bits);
        memcpy(&expected_bits, expected + i, sizeof expected_bits);
        if (got_bits != expected_bits && !(isnan(got[i]) && isnan(expected[i])))
            ck_abort_msg("value %zu is %08x, not %08x", i, got_bits, expected_bits);
    }
}

static struct nn_model *open_model(const char *json)
{
    struct nn_model *model;
    struct nn_error error;

    nn_thread_init();
    ck_assert_msg(nn_model_open(&model, json, strlen(json), &error) == 0, "%s", error.text);
    return model;
}

/* ---------- one layer ---------- */

enum { INPUTS = 263, UNITS = 141, WEIGHTS = (INPUTS + 1) * UNITS, VALUES = INPUTS * LEAF_MAX };

static const char one_layer[] = "{\"input\": [263], \"loss\": \"cross_entropy\","
                                " \"layers\": [{\"dense\": 141}]}";

/* What the operand with the zeros holds, and what the other one does. */
static const enum numbers operands[][2] = {
    {ORDINARY, ORDINARY}, {TINY, TINY}, {SOME_NOT_FINITE, ORDINARY}, {ORDINARY, SOME_NOT_FINITE}};

static void check_product(const struct nn_model *model, const enum numbers numbers[2],
                          enum dense_product product)
{
    static float weights[WEIGHTS], in[LEAVES][VALUES], got[LEAVES][VALUES], expected[VALUES];
    static uint64_t masks[LEAVES][VALUES];
    struct dense_leaf leaves[LEAVES];

    fill(weights, WEIGHTS, 2, numbers[1]);
    for (size_t i = 0; i < LEAVES; i++) {
        fill(in[i], UNITS * leaf_samples[i], 40, numbers[0]);
        leaves[i] = (struct dense_leaf){.pass = {.node = &model->graph.nodes[0],
                                                 .count = leaf_samples[i],
                                                 .weights = weights,
                                                 .x = {in[i]},
                                                 .y = got[i],
                                                 .dy = in[i],
                                                 .dx = {got[i]}},
                                        .masks = masks[i]};
        if (product == DENSE_OUTPUT)
            fill(in[i], INPUTS * leaf_samples[i], 40, numbers[0]);
        in[i][0] = 0.0f;
        for (size_t j = 1; i == 0 && j < INPUTS; j++) /* the first sample has no term to add */
            in[i][j * LEAF_MAX] = 0.0f;
        dense_mark(&leaves[i], product);
    }
    dense_multiply(leaves, LEAVES, product);
    for (size_t i = 0; i < LEAVES; i++) {
        struct op_pass pass = leaves[i].pass;

        pass.y = pass.dx[0] = expected;
        (product == DENSE_OUTPUT ? op_dense.forward : dense_input_gradient)(&pass);
        assert_same_bits(got[i], expected, (product == DENSE_OUTPUT ? UNITS : INPUTS) * pass.count);
    }
}

START_TEST(dense__skipping_changes_no_bit_of_the_output_or_the_input_gradient)
{
    struct nn_model *model = open_model(one_layer);

    for (size_t i = 0; i < COUNT(operands); i++) {
        check_product(model, operands[i], DENSE_OUTPUT);
        check_product(model, operands[i], DENSE_INPUT_GRADIENT);
    }
    nn_model_free(model);
}
END_TEST

static void check_weight_gradient(const struct node *node, const enum numbers numbers[2])
{
    static float x[VALUES], dy[VALUES], scratch[VALUES];
    static float got[2][WEIGHTS], expected[WEIGHTS], term[WEIGHTS];
    const struct nn_tile tile = {.rows = UNITS, .cols = INPUTS};
    float *factors = nn_floats(dense_factors_size(node, LEAF_MAX));

    for (size_t i = 0; i < LEAVES; i++) {
        const struct op_pass pass = {.node = node,
                                     .count = leaf_samples[i],
                                     .x = {x},
                                     .scratch = scratch,
                                     .grad = i == 0 ? expected : term,
                                     .dy = dy};

        fill(dy, UNITS * pass.count, 10, numbers[0]);
        fill(x, INPUTS * pass.count, 2, numbers[1]);
        ck_assert(dense_factor(&pass, factors, NULL) == op_dense.backward(&pass));
        dense_expand(node, factors, pass.count, &tile,
                     &(struct nn_merge){.top = got[i > 0], .merges = i > 0, .stride = WEIGHTS});
        if (i > 0)
            nn_add(expected, term, WEIGHTS);
        assert_same_bits(got[0], expected, tile.rows * tile.cols);
    }
    nn_floats_free(factors);
}

START_TEST(dense__skipping_changes_no_bit_of_the_weight_gradient)
{
    struct nn_model *model = open_model(one_layer);

    for (size_t i = 0; i < COUNT(operands); i++)
        check_weight_gradient(&model->graph.nodes[0], operands[i]);
    nn_model_free(model);
}
END_TEST

/* ---------- whole models ---------- */

struct trial {
    const struct nn_model *model;
    const float *weights;
    float *x[LEAVES]; /* followed by the targets */
    struct nn_batch batches[LEAVES];
    struct nn_packed *packed[LEAVES];
    float *expected[LEAVES];
    struct nn_result results[LEAVES];
};

static void open_leaf(struct trial *trial, size_t idx, enum numbers numbers)
{
    static const uint32_t labels[LEAF_MAX] = {0, 2, 1, 1, 2};
    const struct nn_model *model = trial->model;
    const size_t count = leaf_samples[idx], inputs = nn_model_inputs(model) * count;
    float *x = nn_floats(inputs + nn_model_outputs(model) * count);
    struct nn_scratch *scratch;

    fill(x, inputs, 8, numbers);
    fill(x + inputs, nn_model_outputs(model) * count, 1, ORDINARY);
    trial->batches[idx] =
        (struct nn_batch){.x = x,
                          .labels = labels,
                          .targets = nn_model_loss(model) == NN_CROSS_ENTROPY ? NULL : x + inputs,
                          .count = count,
                          .step = idx};
    trial->x[idx] = x;
    trial->expected[idx] = nn_floats(nn_model_parameters(model));
    ck_assert_int_eq(nn_packed_open(&trial->packed[idx], model, LEAF_MAX), 0);
    ck_assert_int_eq(nn_scratch_open(&scratch, model, LEAF_MAX), 0);
    ck_assert_int_eq(nn_gradient(scratch, trial->weights, &trial->batches[idx],
                                 trial->expected[idx], &trial->results[idx]),
                     0);
    nn_scratch_free(scratch);
}

static void check_tensor(const struct trial *trial, uint32_t idx)
{
    const struct nn_tensor tensor = nn_model_tensor(trial->model, idx);
    const size_t cols = nn_tensor_cols(&tensor);
    const struct nn_tile tile = {.tensor = idx, .rows = tensor.count / cols, .cols = cols};
    float *got = nn_floats(tensor.count);

    for (size_t i = 0; i < LEAVES; i++) {
        nn_packed_read(trial->packed[i], &tile, got);
        assert_same_bits(got, trial->expected[i] + tensor.offset, tensor.count);
    }
    nn_floats_free(got);
}

/* Reads each tensor as soon as the backward pass has reached it.  `numbers` are those of the second
 * leaf.  Returns its result. */
static struct nn_result check_group(const struct nn_model *model, const float *weights,
                                    enum numbers numbers, bool has_threads)
{
    const struct nn_pool_config threads = backward_threads(NULL);
    struct trial trial = {.model = model, .weights = weights};
    struct nn_result results[LEAVES] = {0};
    struct nn_pool *pool;
    struct nn_group *group;

    for (size_t i = 0; i < LEAVES; i++)
        open_leaf(&trial, i, i == 1 ? numbers : ORDINARY);
    ck_assert_int_eq(nn_pool_open(&pool, model, LEAF_MAX, &threads), 0);
    ck_assert_int_eq(nn_group_open(&group, model, LEAF_MAX, has_threads ? pool : NULL), 0);
    ck_assert_int_eq(nn_group_reserve(group, 1), 0);
    ck_assert_int_eq(nn_group_reserve(group, LEAVES), 0);
    nn_group_begin(group, weights, trial.packed, LEAVES);
    for (size_t i = LEAVES; i-- > 0;)
        nn_group_load(group, i, &trial.batches[i]);
    nn_group_forward(group);
    for (uint32_t idx = nn_model_tensors(model); idx-- > 0;) {
        nn_group_backward(group, nn_model_tensor(model, idx).offset, results);
        check_tensor(&trial, idx);
    }
    for (size_t i = 0; i < LEAVES; i++) {
        const struct nn_result *got = &results[i], *expected = &trial.results[i];

        ck_assert(got->loss == expected->loss || (isnan(got->loss) && isnan(expected->loss)));
        ck_assert(got->count == expected->count && got->correct == expected->correct);
        ck_assert(got->finite == expected->finite && got->bad_layer == expected->bad_layer);
        nn_floats_free(trial.x[i]);
        nn_floats_free(trial.expected[i]);
        nn_packed_free(trial.packed[i]);
    }
    nn_group_free(group);
    nn_pool_free(pool);
    return results[1];
}

/* With these, few units pass a ReLU. */
static float *draw_weights(const struct nn_model *model)
{
    float *weights = nn_floats(nn_model_parameters(model));

    nn_model_init(model, 3, weights);
    for (uint32_t idx = 0; idx < nn_model_tensors(model); idx++) {
        const struct nn_tensor tensor = nn_model_tensor(model, idx);

        for (size_t i = 0; tensor.rank == 1 && i < tensor.count; i++)
            weights[tensor.offset + i] = i % 8 == 0 ? 0.1f : -0.3f;
    }
    return weights;
}

static const char two_large_layers[] =
    "{\"input\": [400], \"loss\": \"cross_entropy\","
    " \"layers\": [{\"dense\": 410}, \"relu\", {\"dense\": 400}, \"relu\","
    "{\"dense\": 3}, \"softmax\"]}";

START_TEST(group__matches_single_leaves_for_every_kind_of_step)
{
    static const char *const models[] = {
        two_large_layers,
        "{\"input\": [20], \"loss\": \"mse\", \"layers\": [{\"dropout\": 0.1}, {\"dense\": 150},"
        "\"gelu\", {\"dense\": 400}, \"tanh\", {\"dense\": 410, \"bias\": false}, \"leaky_relu\","
        "{\"dropout\": 0.9}, {\"dense\": 400}]}",
        "{\"input\": [2, 20, 20], \"loss\": \"bce\", \"layers\": [\"flatten\", {\"dense\": 210},"
        "\"silu\", {\"dense\": 9}, \"sigmoid\", \"relu\", {\"dense\": 2}, \"sigmoid\"]}",
        "{\"input\": [400], \"loss\": \"cross_entropy\", \"layers\": [\"batch_norm\", {\"dense\": "
        "410},"
        "\"batch_norm\", \"relu\", {\"dropout\": 0.5}, {\"dense\": 400}, \"layer_norm\", \"tanh\", "
        "{\"dense\": 5}, \"softmax\", \"layer_norm\"]}",
        "{\"input\": [401], \"loss\": \"mse\", \"math\": \"bf16\", \"layers\": [{\"dense\": 411},"
        "\"relu\", {\"dense\": 400}, \"gelu\", {\"dense\": 150}, {\"dense\": 3}]}"};

    for (size_t i = 0; i < COUNT(models); i++) {
        struct nn_model *model = open_model(models[i]);
        float *weights = draw_weights(model);

        ck_assert(check_group(model, weights, ORDINARY, false).finite);
        ck_assert(check_group(model, weights, TINY, true).finite);
        nn_floats_free(weights);
        nn_model_free(model);
    }
}
END_TEST

START_TEST(group__blames_the_layer_that_a_single_leaf_blames)
{
    struct nn_model *model = open_model(two_large_layers);
    float *weights = draw_weights(model);

    ck_assert_int_eq(check_group(model, weights, SOME_NOT_FINITE, true).bad_layer, 0);
    weights[nn_model_tensor(model, 2).offset + 1] = NAN;
    ck_assert_int_eq(check_group(model, weights, ORDINARY, false).bad_layer, 2);
    nn_floats_free(weights);
    nn_model_free(model);
}
END_TEST

START_TEST(group__matches_single_leaves_with_frozen_layers_and_class_weights)
{
    for (int frozen = 0; frozen <= 4; frozen += 2) {
        struct nn_model *model = open_model(two_large_layers);
        const struct nn_tuning tuning = {.frozen = {(uint8_t)(1 << frozen)},
                                         .weighs_classes = true};
        float *whole = draw_weights(model);
        struct nn_error error;

        ck_assert_int_eq(nn_model_tune(&model, &tuning, &error), 0);
        float *weights = nn_floats(nn_model_parameters(model));
        float *constants = nn_floats(nn_model_constants(model));

        nn_model_split(model, whole, weights, constants);
        memcpy(constants + nn_model_frozen(model), (float[]){0.5f, 2, 3}, 3 * sizeof(float));
        nn_model_use_constants(model, constants);
        ck_assert(check_group(model, weights, ORDINARY, frozen == 2).finite);
        nn_floats_free(constants);
        nn_floats_free(weights);
        nn_floats_free(whole);
        nn_model_free(model);
    }
}
END_TEST

START_TEST(group__leaves_other_models_to_single_leaves)
{
    static const char *const models[] = {
        "{\"input\": [30], \"loss\": \"cross_entropy\","
        " \"layers\": [{\"dense\": 128}, \"relu\", {\"dense\": 2}]}",
        "{\"input\": [500], \"loss\": \"cross_entropy\","
        " \"layers\": [{\"dense\": 500, \"name\": \"a\"}, \"batch_norm\", {\"add\": \"a\"}]}",
        "{\"input\": [2, 40, 40], \"loss\": \"cross_entropy\","
        " \"layers\": [\"batch_norm\", {\"max_pool\": 2}, {\"dense\": 500}]}"};
    struct nn_model *model = open_model(two_large_layers);

    ck_assert(nn_group_suits(model, 32));
    ck_assert(!nn_group_suits(model, 1));
    ck_assert(!nn_group_suits(model, PANELS_SAMPLES_MAX + 1));
    nn_model_free(model);
    for (size_t i = 0; i < COUNT(models); i++) {
        model = open_model(models[i]);
        ck_assert(!nn_group_suits(model, 32));
        nn_model_free(model);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        dense__skipping_changes_no_bit_of_the_output_or_the_input_gradient,
        dense__skipping_changes_no_bit_of_the_weight_gradient,
        group__matches_single_leaves_for_every_kind_of_step,
        group__blames_the_layer_that_a_single_leaf_blames,
        group__matches_single_leaves_with_frozen_layers_and_class_weights,
        group__leaves_other_models_to_single_leaves,
    };

    /* The first two cover the kernels.  The others take long where multiply-adds are emulated. */
    if (strcmp(nn_isa(), "sse2") == 0)
        return run_suite("group", tests, 2);
    return RUN_SUITE("group", tests);
}
