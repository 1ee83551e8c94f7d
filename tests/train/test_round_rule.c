/* SPDX-License-Identifier: MIT */
/* The formulas of train/round_rule.h, on matrices with known singular values. */
#include <train/round_rule.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { FLOATS_MAX = 8192, LONG_ROUND = 1000 };

static const char dense[] = "{\"loss\":\"mse\",\"input\":[2],\"layers\":[{\"dense\":2}]}";
static const char normalized[] =
    "{\"loss\":\"mse\",\"input\":[2],\"layers\":[{\"dense\":2},\"batch_norm\"]}";

static float scratch[ROUND_RULE_SCRATCH_FLOATS];
static float weights[FLOATS_MAX], delta[FLOATS_MAX], residual[FLOATS_MAX];

static struct nn_model *model_of(const char *json)
{
    struct nn_model *model;
    struct nn_error error;

    ck_assert_msg(nn_model_open(&model, json, strlen(json), &error) == 0, "%s", error.text);
    return model;
}

static struct mode mode_of(uint16_t workers, uint8_t batch_scale)
{
    return (struct mode){.exchange = EXCHANGE_DELTAS,
                         .workers = workers,
                         .batch_scale = batch_scale,
                         .rule = ROUND_RULE_EQUALIZED};
}

static struct nn_optim adapted(struct nn_optim configured, struct mode mode, uint64_t step)
{
    struct nn_optim optim = configured;

    configured.steps = 1000;
    round_rule_adapt(&mode, &configured, step, &optim);
    return optim;
}

START_TEST(round_rule__momentum_covers_as_many_samples_as_on_one_node)
{
    const struct nn_optim usual = {.kind = NN_MOMENTUM, .lr = 1, .momentum = 0.9};
    const struct nn_optim low = {.kind = NN_MOMENTUM, .lr = 1, .momentum = 0.5};
    const struct nn_optim high = {.kind = NN_NESTEROV, .lr = 1, .momentum = 0.99};

    ck_assert_double_eq_tol(adapted(high, mode_of(4, 2), 0).momentum, 0.81, 1e-12);
    ck_assert_double_eq_tol(adapted(high, mode_of(4, 2), 0).lr, 10, 1e-9);
    ck_assert_double_eq_tol(adapted(usual, mode_of(4, 2), 0).momentum, 0.81, 1e-12);
    ck_assert_double_eq(adapted(usual, mode_of(16, 8), 0).momentum, 0.65);
    ck_assert_double_eq(adapted(low, mode_of(16, 8), 0).momentum, 0.5);
    ck_assert_double_eq(adapted(usual, mode_of(16, 8), 0).lr, 2);
    ck_assert_double_eq(adapted(usual, mode_of(4, 2), 0).lr, 1);
    ck_assert_double_eq(adapted(low, mode_of(16, 8), 0).lr, 1);
}
END_TEST

START_TEST(round_rule__adam_gets_at_most_twice_its_rate)
{
    const struct nn_optim adam = {.kind = NN_ADAM, .lr = 1, .beta1 = 0.9, .beta2 = 0.999};

    ck_assert_double_eq(adapted(adam, mode_of(4, 2), 0).lr, sqrt(2));
    ck_assert_double_eq(adapted(adam, mode_of(16, 8), 0).lr, 2);
    ck_assert_double_eq_tol(adapted(adam, mode_of(4, 2), 0).beta1, 0.81, 1e-12);
    ck_assert_double_eq(adapted(adam, mode_of(4, 2), 0).beta2, 0.999);

    struct mode limited = mode_of(4, 2);
    const struct nn_optim slow = {.kind = NN_ADAM, .lr = 0.001};
    limited.rule = ROUND_RULE_LIMITED_RATE;
    ck_assert_double_eq_tol(adapted(adam, limited, 100).lr, 0.003 * sqrt(2), 1e-12);
    ck_assert_double_eq_tol(adapted(slow, limited, 100).lr, 0.001 * sqrt(2), 1e-12);
    /* The warm-up takes a tenth of the run's 1,000 steps. */
    ck_assert_double_eq_tol(adapted(adam, limited, 24).lr, 0.00075 * sqrt(2), 1e-12);
}
END_TEST

START_TEST(round_rule__lowers_only_a_rate_that_would_not_reach_zero)
{
    const struct nn_optim constant = {.kind = NN_SGD, .lr = 1};
    const struct nn_optim cosine = {.kind = NN_SGD, .lr = 1, .rate = NN_RATE_COSINE};
    struct mode mean = mode_of(4, 1);

    mean.rule = ROUND_RULE_MEAN;
    ck_assert_double_eq(adapted(constant, mode_of(4, 2), 849).lr, 1);
    ck_assert_double_eq_tol(adapted(constant, mode_of(4, 2), 925).lr, 0.5, 1e-12);
    ck_assert_double_eq(adapted(cosine, mode_of(4, 2), 925).lr, 1);
    ck_assert_double_eq(adapted(constant, mean, 925).lr, 1);
}
END_TEST

/* The matrix of the delta is diag(1, 0.1), and its first bias is 7. */
static void add_diagonal_delta(const char *json, uint16_t workers, uint32_t steps,
                               float weight_norm)
{
    struct nn_model *model = model_of(json);
    const struct mode mode = mode_of(workers, 2);

    memcpy(delta, (float[]){1, 0, 0, 0.1F, 7, 0}, 6 * sizeof(float));
    memcpy(weights, (float[]){weight_norm, 0, 0, 0}, 4 * sizeof(float));
    memset(residual, 0, sizeof residual);
    round_rule_add_delta(&(struct round_result){model, &mode, steps, delta, weights}, scratch,
                         residual);
    nn_model_free(model);
}

static double newton_schulz(double value)
{
    for (int i = 0; i < 3; i++)
        value = 3.4445 * value - 4.775 * pow(value, 3) + 2.0315 * pow(value, 5);
    return value;
}

START_TEST(round_rule__more_workers_strengthen_the_weak_direction_more)
{
    static const struct {
        uint16_t workers;
        double gain;
    } cases[] = {{2, 1}, {4, 2}, {16, 3}};
    const double strong = newton_schulz(1 / hypot(1, 0.1)),
                 weak = newton_schulz(0.1 / hypot(1, 0.1));
    const double equalized = weak * (1 + 1e-4) / (strong + 1e-3 * weak);

    add_diagonal_delta(dense, cases[_i].workers, LONG_ROUND, 1000);
    ck_assert_double_eq_tol((double)residual[0], 1, 0.01);
    ck_assert_double_eq_tol((double)residual[3], 0.1 + cases[_i].gain * (equalized - 0.1), 1e-3);
    ck_assert_float_eq(residual[4], 7);
}
END_TEST

START_TEST(round_rule__adds_only_a_part_of_the_norm_of_the_weights)
{
    static const struct {
        const char *json;
        uint32_t steps;
        float weight_norm;
        double added;
    } cases[] = {{dense, 10, 2, 0.032},
                 {dense, LONG_ROUND, 2, 0.4},
                 {normalized, 10, 2, 0.32},
                 {dense, 10, 0, 0}};

    add_diagonal_delta(cases[_i].json, 16, cases[_i].steps, cases[_i].weight_norm);
    ck_assert_double_eq_tol(hypot((double)residual[0] - 1, (double)residual[3] - 0.1),
                            cases[_i].added, 1e-5);
}
END_TEST

START_TEST(round_rule__extends_a_total_but_not_its_running_statistics)
{
    struct nn_model *model = model_of(normalized);

    for (size_t i = 0; i < nn_model_parameters(model); i++) {
        weights[i] = 10;
        delta[i] = 1;
    }
    round_rule_extend_total(model, LONG_ROUND, weights, delta);
    ck_assert_float_eq_tol(delta[0], 1.3F, 1e-6F);
    for (uint32_t idx = 1; idx < nn_model_tensors(model); idx++) {
        const struct nn_tensor tensor = nn_model_tensor(model, idx);

        ck_assert_float_eq(delta[tensor.offset], tensor.moving ? 1 : 2);
    }
    nn_model_free(model);
}
END_TEST

/* A stored run is replayed with these bits, on any CPU and in any later release. */
START_TEST(round_rule__keeps_its_bits)
{
    struct nn_model *model =
        model_of("{\"loss\":\"mse\",\"input\":[20],\"layers\":[{\"dense\":131},{\"dense\":37}]}");
    const struct mode mode = mode_of(8, 4);

    nn_thread_init();
    nn_model_init(model, 1, weights);
    nn_model_init(model, 2, delta);
    memset(residual, 0, sizeof residual);
    round_rule_add_delta(&(struct round_result){model, &mode, 50, delta, weights}, scratch,
                         residual);
    round_rule_extend_total(model, 50, delta, residual);
    ck_assert_uint_eq(nn_hash64(residual, sizeof residual), 15285961042609859655U);
    nn_model_free(model);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("round_rule");
    TCase *tcase = tcase_create("round_rule");
    SRunner *runner = srunner_create(suite);

    tcase_add_test(tcase, round_rule__momentum_covers_as_many_samples_as_on_one_node);
    tcase_add_test(tcase, round_rule__adam_gets_at_most_twice_its_rate);
    tcase_add_test(tcase, round_rule__lowers_only_a_rate_that_would_not_reach_zero);
    tcase_add_test(tcase, round_rule__extends_a_total_but_not_its_running_statistics);
    tcase_add_test(tcase, round_rule__keeps_its_bits);
    tcase_add_loop_test(tcase, round_rule__more_workers_strengthen_the_weak_direction_more, 0, 3);
    tcase_add_loop_test(tcase, round_rule__adds_only_a_part_of_the_norm_of_the_weights, 0, 4);
    tcase_set_timeout(tcase, 300);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
