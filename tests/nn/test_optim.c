/* SPDX-License-Identifier: MIT */
#include "nn/nn.h"

#include "nn/src/model/model.h"
#include "suite.h"

#include <math.h>
#include <string.h>

enum { COUNT = 4, STEPS = 3, KINDS = NN_RMSPROP + 1 };

static const float start[COUNT] = {0.5f, -1.25f, 2.0f, 0.0f};
static const float gradients[STEPS][COUNT] = {
    {0.1f, -0.2f, 0.3f, 0.05f}, {0.4f, 0.1f, -0.6f, 0.0f}, {-0.3f, 0.2f, 0.1f, -0.7f}};

/* lr 0.1, decay 0.01; momentum 0.9; betas 0.9 and 0.99. */
static struct nn_optim optim_of(enum nn_optim_kind kind)
{
    return (struct nn_optim){.kind = kind,
                             .lr = 0.1,
                             .momentum = 0.9,
                             .beta1 = 0.9,
                             .beta2 = 0.99,
                             .epsilon = 1e-8,
                             .weight_decay = 0.01};
}

/* Two tensors, three weights and a bias: COUNT parameters. */
static struct nn_model *open_model(void)
{
    static const char json[] = "{\"input\":[3],\"layers\":[{\"dense\":1}],\"loss\":\"mse\"}";
    struct nn_error error = {.text = ""};
    struct nn_model *model;

    ck_assert_msg(nn_model_open(&model, json, sizeof json - 1, &error) == 0, "%s", error.text);
    ck_assert_uint_eq(nn_model_parameters(model), COUNT);
    return model;
}

/* PyTorch 1.13's weights after the three steps above, computed by it in double; then with gradients
 * clipped to a norm of 0.5.  tests/nn/pytorch_optim.py asks it for more. */
static const double pytorch[KINDS][2][COUNT] = {
    [NN_SGD] = {{0.478561489, -1.25628373, 2.01400597, 0.065009995},
                {0.479975086, -1.24575368, 1.99893347, 0.0391057946}},
    [NN_MOMENTUM] = {{0.424175389, -1.22785948, 2.01154357, 0.056468995},
                     {0.436864119, -1.21451065, 1.97955837, 0.0305647946}},
    [NN_ADAM] = {{0.29239647, -1.13741267, 1.94654016, -0.105796236},
                 {0.279629228, -1.10307711, 1.91697248, -0.108106846}},
    [NN_NESTEROV] = {{0.410439762, -1.23644585, 2.02445194, 0.115856456},
                     {0.423251792, -1.21390721, 1.9806249, 0.066638475}},
    [NN_ADAMW] = {{0.292881555, -1.14707991, 1.94931087, -0.107125515},
                  {0.280574108, -1.11394446, 1.92300391, -0.109498208}},
    [NN_RMSPROP] = {{-0.854666283, -1.30944505, 1.70469867, 0.194533994},
                    {-0.855512426, -1.02836695, 1.62751743, 0.190803342}},
};

/* Three steps; the sums are of five samples: the optimiser divides. */
static void run(const struct nn_optim *optim, const struct nn_model *model, float weights[COUNT])
{
    float state[2 * COUNT] = {0};

    memcpy(weights, start, sizeof start);
    for (uint64_t step = 1; step <= STEPS; step++) {
        float sum[COUNT];
        for (int i = 0; i < COUNT; i++)
            sum[i] = 5.0f * gradients[step - 1][i];
        nn_optim_apply(optim, model, step, 5, weights, sum, state);
    }
}

START_TEST(optim__agrees_with_pytorch)
{
    struct nn_model *model = open_model();

    for (int kind = 0; kind < KINDS; kind++) {
        for (int clipped = 0; clipped < 2; clipped++) {
            struct nn_optim optim = optim_of((enum nn_optim_kind)kind);
            float weights[COUNT];

            optim.clip = clipped ? 0.5 : 0;
            run(&optim, model, weights);
            for (int i = 0; i < COUNT; i++)
                ck_assert_double_eq_tol((double)weights[i], pytorch[kind][clipped][i], 1e-6);
        }
    }
    nn_model_free(model);
}
END_TEST

START_TEST(optim__rates_by_their_schedules)
{
    struct nn_optim optim = {.lr = 0.8, .steps = 4, .rate_every = 2, .rate_factor = 0.5};
    static const double expected[][4] = {
        [NN_RATE_CONSTANT] = {0.8, 0.8, 0.8, 0.8},
        [NN_RATE_LINEAR] = {0.8, 0.6, 0.4, 0.2},
        [NN_RATE_COSINE] = {0.8, 0.682842712, 0.4, 0.117157288},
        [NN_RATE_STEP] = {0.8, 0.8, 0.4, 0.4},
    };

    for (int rate = NN_RATE_CONSTANT; rate <= NN_RATE_STEP; rate++) {
        optim.rate = (enum nn_rate)rate;
        optim.steps = 4;
        optim.warmup = 0;
        for (uint64_t step = 1; step <= 4; step++)
            ck_assert_double_eq_tol(nn_optim_rate(&optim, step), expected[rate][step - 1], 1e-9);
        /* Behind a warm-up of five steps it is the same over what is left. */
        optim.steps = 9;
        optim.warmup = 5;
        for (uint64_t step = 1; step <= 5; step++)
            ck_assert_double_eq_tol(nn_optim_rate(&optim, step), 0.16 * (double)step, 1e-9);
        for (uint64_t step = 1; step <= 4; step++)
            ck_assert_double_eq_tol(nn_optim_rate(&optim, 5 + step), expected[rate][step - 1],
                                    1e-9);
    }
    /* Steps of no length are none, and the usual factor is a tenth. */
    optim = (struct nn_optim){.lr = 0.8, .rate = NN_RATE_STEP};
    ck_assert_double_eq(nn_optim_rate(&optim, 100), 0.8);
    optim.rate_every = 50;
    ck_assert_double_eq_tol(nn_optim_rate(&optim, 100), 0.08, 1e-9);
    /* A warm-up may be longer than the run. */
    optim.warmup = 100;
    ck_assert_double_eq_tol(nn_optim_rate(&optim, 9), 0.072, 1e-9);
}
END_TEST

START_TEST(optim__steps_go_by_the_rate)
{
    struct nn_model *model = open_model();
    const struct nn_optim optim = {.kind = NN_SGD, .lr = 0.8, .rate = NN_RATE_LINEAR, .steps = 4};
    const float ones[COUNT] = {1.0f, 1.0f, 1.0f, 1.0f};
    float weights[COUNT] = {0};

    nn_optim_apply(&optim, model, 1, 1, weights, ones, NULL);
    ck_assert_double_eq_tol((double)weights[3], -0.8, 1e-6);
    nn_optim_apply(&optim, model, 4, 1, weights, ones, NULL);
    ck_assert_double_eq_tol((double)weights[3], -1.0, 1e-6);
    nn_model_free(model);
}
END_TEST

START_TEST(optim__states_its_state)
{
    static const uint32_t vectors[KINDS] = {
        [NN_MOMENTUM] = 1, [NN_ADAM] = 2, [NN_NESTEROV] = 1, [NN_ADAMW] = 2, [NN_RMSPROP] = 1};

    for (int kind = 0; kind < KINDS; kind++) {
        const struct nn_optim optim = {.kind = (enum nn_optim_kind)kind};
        ck_assert_uint_eq(nn_optim_vectors(&optim), vectors[kind]);
    }
}
END_TEST

/* Only the gradient's length over all tensors counts, and a short one stays as it is. */
START_TEST(optim__clips_by_the_norm_of_the_mean)
{
    struct nn_model *model = open_model();
    struct nn_optim optim = {.kind = NN_SGD, .lr = 1, .clip = 1};
    const float sum[COUNT] = {6.0f, 0.0f, 0.0f, -8.0f}; /* 10 long; of 4 samples: 2.5 */
    float weights[COUNT] = {0};

    nn_optim_apply(&optim, model, 1, 4, weights, sum, NULL);
    ck_assert_double_eq_tol((double)weights[0], -0.6, 1e-6);
    ck_assert_double_eq_tol((double)weights[3], 0.8, 1e-6);
    memset(weights, 0, sizeof weights);
    optim.clip = 2.6;
    nn_optim_apply(&optim, model, 1, 4, weights, sum, NULL);
    ck_assert_float_eq(weights[0], -1.5f);
    ck_assert_float_eq(weights[3], 2.0f);
    nn_model_free(model);
}
END_TEST

/* An infinity must not be clipped to a number that looks well. */
START_TEST(optim__what_is_not_finite_stays_so)
{
    struct nn_model *model = open_model();
    const float bad[] = {INFINITY, NAN};

    for (int kind = 0; kind < KINDS; kind++) {
        for (int i = 0; i < 2; i++) {
            struct nn_optim optim = optim_of((enum nn_optim_kind)kind);
            float weights[COUNT] = {0}, state[2 * COUNT] = {0};
            const float sum[COUNT] = {1.0f, 2.0f, bad[i], 3.0f};

            optim.clip = 1;
            nn_optim_apply(&optim, model, 1, 4, weights, sum, state);
            ck_assert(!isfinite(weights[2]));
        }
    }
    nn_model_free(model);
}
END_TEST

/* Running statistics go their own way, wherever they stand, and leave the others theirs. */
START_TEST(optim__moving_tensors_move_by_their_rate)
{
    struct nn_model *model = open_model();
    const float seen[COUNT] = {0, 0, 0, 5.0f * 8.0f}; /* sum over five samples of running - seen */
    const float sum[COUNT] = {10.0f, 0.0f, 0.0f, 5.0f * 8.0f};

    for (int kind = 0; kind < KINDS; kind++) {
        struct nn_optim optim = optim_of((enum nn_optim_kind)kind);
        float weights[COUNT] = {1, 1, 1, 10.0f}, other[COUNT] = {1, 1, 1, 10.0f};
        float state[2 * COUNT] = {0}, other_state[2 * COUNT] = {0};

        optim.clip = 2;
        model->tensors[1].moving = true;
        nn_optim_apply(&optim, model, 1, 5, weights, sum, state);
        ck_assert_float_eq_tol(weights[3], 9.2f, 1e-5f);
        ck_assert_float_eq(state[3], 0.0f);
        optim.moving_rate = 1; /* of ways that workers went */
        nn_optim_apply(&optim, model, 2, 5, weights, seen, state);
        ck_assert_float_eq_tol(weights[3], 1.2f, 1e-5f);

        /* The others are as with nothing there: the norm of 2 was not clipped. */
        model->tensors[1].moving = false;
        nn_optim_apply(&optim, model, 1, 5, other, (const float[COUNT]){10.0f, 0, 0, 0},
                       other_state);
        nn_optim_apply(&optim, model, 2, 5, other, (const float[COUNT]){0}, other_state);
        ck_assert_mem_eq(weights, other, 3 * sizeof *weights);
    }
    nn_model_free(model);
}
END_TEST

START_TEST(optim__parts_make_a_whole)
{
    struct nn_model *model = open_model();

    model->tensors[1].moving = true;
    for (int kind = 0; kind < KINDS; kind++) {
        for (uint32_t parts = 1; parts <= COUNT + 2; parts++) {
            struct nn_optim optim = optim_of((enum nn_optim_kind)kind);
            float weights[2][COUNT], state[2][2 * COUNT] = {{0}, {0}};

            optim.clip = 0.5;
            memcpy(weights[0], start, sizeof start);
            memcpy(weights[1], start, sizeof start);
            for (uint64_t step = 1; step <= STEPS; step++) {
                optim.parts = 0;
                nn_optim_apply(&optim, model, step, 1, weights[0], gradients[step - 1], state[0]);
                optim.parts = parts;
                for (optim.part = 0; optim.part < parts; optim.part++)
                    nn_optim_apply(&optim, model, step, 1, weights[1], gradients[step - 1],
                                   state[1]);
                optim.part = 0;
            }
            ck_assert_mem_eq(weights[0], weights[1], sizeof weights[0]);
            ck_assert_mem_eq(state[0], state[1], sizeof state[0]);
        }
    }
    nn_model_free(model);
}
END_TEST

/* Whoever names the optimiser and a rate gets PyTorch's, and no division by what is missing. */
START_TEST(optim__what_is_left_out_has_its_default)
{
    struct nn_model *model = open_model();

    for (int kind = 0; kind < KINDS; kind++) {
        const struct nn_optim brief = {.kind = (enum nn_optim_kind)kind, .lr = 0.1};
        struct nn_optim full = brief;
        float weights[COUNT], expected[COUNT], state[2 * COUNT] = {0};

        full.beta1 = 0.9;
        full.beta2 = kind == NN_RMSPROP ? 0.99 : 0.999;
        full.epsilon = 1e-8;
        run(&brief, model, weights);
        run(&full, model, expected);
        ck_assert_mem_eq(weights, expected, sizeof weights);

        nn_optim_apply(&brief, model, 1, 1, weights, (const float[COUNT]){0}, state);
        ck_assert_mem_eq(weights, expected, sizeof weights);
    }
    nn_model_free(model);
}
END_TEST

START_TEST(optim__no_beta1_is_none_beside_a_beta2)
{
    struct nn_model *model = open_model();
    const struct nn_optim optim = {.kind = NN_ADAM, .lr = 0.1, .beta2 = 0.999};
    float weights[COUNT] = {0}, state[2 * COUNT] = {0};

    nn_optim_apply(&optim, model, 1, 1, weights, start, state);
    ck_assert_mem_eq(state, start, sizeof start); /* the mean remembers the last gradient alone */
    nn_model_free(model);
}
END_TEST

START_TEST(optim__late_steps_of_adam_stay_finite)
{
    struct nn_model *model = open_model();
    const struct nn_optim optim = optim_of(NN_ADAM);
    float weights[COUNT] = {1.0f};
    const float gradient[COUNT] = {1e-3f};
    float state[2 * COUNT] = {0};

    nn_optim_apply(&optim, model, UINT64_C(1) << 40, 1, weights, gradient, state);
    ck_assert(isfinite(weights[0]));
    ck_assert_float_lt(weights[0], 1.0f);
    nn_model_free(model);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        optim__agrees_with_pytorch,
        optim__rates_by_their_schedules,
        optim__steps_go_by_the_rate,
        optim__states_its_state,
        optim__clips_by_the_norm_of_the_mean,
        optim__what_is_not_finite_stays_so,
        optim__moving_tensors_move_by_their_rate,
        optim__parts_make_a_whole,
        optim__what_is_left_out_has_its_default,
        optim__no_beta1_is_none_beside_a_beta2,
        optim__late_steps_of_adam_stay_finite,
    };

    return RUN_SUITE("optim", tests);
}
