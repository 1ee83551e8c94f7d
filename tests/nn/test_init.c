/* SPDX-License-Identifier: MIT */
#include "nn/src/cpu/initializers.h"

#include "nn/nn.h"
#include "suite.h"

#include <math.h>
#include <string.h>

enum { COUNT = 100000 };

struct moments {
    double mean, deviation, largest;
};

static struct moments measure(const float *x, size_t count)
{
    struct moments m = {0};

    for (size_t i = 0; i < count; i++) {
        m.mean += (double)x[i];
        m.deviation += (double)x[i] * (double)x[i];
        m.largest = fmax(m.largest, fabs((double)x[i]));
    }
    m.mean /= (double)count;
    m.deviation = sqrt(m.deviation / (double)count - m.mean * m.mean);
    return m;
}

static struct nn_model *open_model(const char *json)
{
    struct nn_model *model;
    struct nn_error error = {.text = ""};

    ck_assert_msg(nn_model_open(&model, json, strlen(json), &error) == 0, "%s", error.text);
    return model;
}

START_TEST(init__normal_has_its_moments)
{
    static float x[COUNT];

    init_normal(&(struct init_stream){.seed = 1}, 0.5, x, COUNT);
    struct moments m = measure(x, COUNT);
    ck_assert_double_eq_tol(m.mean, 0.0, 0.005);
    ck_assert_double_eq_tol(m.deviation, 0.5, 0.005);
    size_t within = 0;
    for (size_t i = 0; i < COUNT; i++)
        within += fabsf(x[i]) < 0.5f; /* 68.27 % of a normal distribution */
    ck_assert_double_eq_tol((double)within / COUNT, 0.6827, 0.005);
    ck_assert_double_gt(m.largest, 4.0 * 0.5 * 0.95);
}
END_TEST

START_TEST(init__uniform_fills_its_interval)
{
    static float x[COUNT];

    init_uniform(&(struct init_stream){.seed = 1}, 0.25, x, COUNT);
    struct moments m = measure(x, COUNT);
    ck_assert_double_eq_tol(m.mean, 0.0, 0.003);
    ck_assert_double_eq_tol(m.deviation, 0.25 / sqrt(3.0), 0.002);
    ck_assert_double_le(m.largest, 0.25);
    ck_assert_double_gt(m.largest, 0.2499);
}
END_TEST

/* A longer tensor begins with a shorter one: values depend on their index alone. */
START_TEST(init__prefixes_agree)
{
    float shorter[7], longer[64];

    init_normal(&(struct init_stream){.seed = 9, .tensor = 2}, 1.0, shorter, 7);
    init_normal(&(struct init_stream){.seed = 9, .tensor = 2}, 1.0, longer, 64);
    ck_assert_mem_eq(shorter, longer, sizeof shorter);
    init_normal(&(struct init_stream){.seed = 9, .tensor = 3}, 1.0, longer, 64);
    ck_assert_mem_ne(shorter, longer, sizeof shorter);
}
END_TEST

START_TEST(init__kaiming_before_relu_else_xavier)
{
    struct nn_model *model =
        open_model("{\"input\":[400],\"layers\":[{\"dense\":300},\"relu\",{\"dense\":200},\"tanh\","
                   "{\"dense\":100,\"init\":\"kaiming\"}],\"loss\":\"mse\"}");
    float *weights = nn_floats(nn_model_parameters(model));

    for (size_t i = 0; i < nn_model_parameters(model); i++)
        weights[i] = 7.0f; /* what was there must not matter */
    nn_model_init(model, 3, weights);
    struct nn_tensor first = nn_model_tensor(model, 0);
    struct nn_tensor second = nn_model_tensor(model, 2);
    struct nn_tensor third = nn_model_tensor(model, 4);
    ck_assert_double_eq_tol(measure(weights + first.offset, first.count).deviation,
                            sqrt(2.0 / 400.0), 0.001);
    struct moments xavier = measure(weights + second.offset, second.count);
    ck_assert_double_eq_tol(xavier.deviation, sqrt(2.0 / 500.0), 0.001);
    ck_assert_double_le(xavier.largest, sqrt(6.0 / 500.0) + 1e-7);
    struct moments kaiming = measure(weights + third.offset, third.count);
    ck_assert_double_eq_tol(kaiming.deviation, sqrt(2.0 / 200.0), 0.002);
    for (uint32_t i = 1; i < nn_model_tensors(model); i += 2) {
        struct nn_tensor bias = nn_model_tensor(model, i);
        ck_assert_double_eq(measure(weights + bias.offset, bias.count).largest, 0.0);
    }
    nn_floats_free(weights);
    nn_model_free(model);
}
END_TEST

/* The bits are part of the promise: a run of last year can be repeated. */
START_TEST(init__golden_bits)
{
    struct nn_model *model = open_model(
        "{\"input\":[784],\"layers\":[{\"dense\":200},\"sigmoid\",{\"dense\":50},\"relu\","
        "{\"dense\":10}],\"loss\":\"cross_entropy\"}");
    size_t count = nn_model_parameters(model);
    float *weights = nn_floats(count);
    char hash[17];

    nn_model_init(model, 42, weights);
    nn_weights_hash(weights, count, hash);
    ck_assert_str_eq(hash, "8d3cad09dd838c9e");
    nn_model_init(model, 43, weights);
    nn_weights_hash(weights, count, hash);
    ck_assert_str_ne(hash, "8d3cad09dd838c9e");
    nn_floats_free(weights);
    nn_model_free(model);
}
END_TEST

/* Each scheme's deviation for a weight of 200 outputs and 300 inputs, in a kernel of 4. */
START_TEST(init__schemes_have_their_deviations)
{
    static const struct {
        enum nn_init_kind kind;
        double deviation; /* squared */
        bool uniform;
    } schemes[] = {
        {NN_INIT_KAIMING, 2.0 / 1200, false},       {NN_INIT_KAIMING_UNIFORM, 2.0 / 1200, true},
        {NN_INIT_XAVIER_NORMAL, 2.0 / 2000, false}, {NN_INIT_XAVIER, 2.0 / 2000, true},
        {NN_INIT_LECUN, 1.0 / 1200, false},         {NN_INIT_LECUN_UNIFORM, 1.0 / 1200, true},
    };
    static float x[200 * 1200];
    const struct init_shape shape = {.rows = 200, .cols = 1200, .fan_in = 1200, .fan_out = 800};

    for (size_t i = 0; i < sizeof schemes / sizeof schemes[0]; i++) {
        for (int factor = 0; factor <= 3; factor += 3) {
            const struct nn_init init = {schemes[i].kind, (double)factor};
            const double expected = (factor ? factor : 1) * sqrt(schemes[i].deviation);

            init_fill(&init, &(struct init_stream){.seed = 4}, &shape, x);
            struct moments m = measure(x, 200 * 1200);
            ck_assert_double_eq_tol(m.deviation / expected, 1.0, 0.01);
            ck_assert_double_eq_tol(m.mean / expected, 0.0, 0.01);
            ck_assert_int_eq(m.largest < 1.7321 * expected, schemes[i].uniform);
        }
    }
}
END_TEST

START_TEST(init__values_as_given)
{
    const struct init_shape shape = {.rows = 50, .cols = 100, .fan_in = 1, .fan_out = 1};
    float x[5000];

    init_fill(&(struct nn_init){NN_INIT_CONSTANT, 0.25}, &(struct init_stream){.seed = 1}, &shape,
              x);
    for (int i = 0; i < 5000; i++)
        ck_assert_float_eq(x[i], 0.25f);
    init_fill(&(struct nn_init){NN_INIT_NORMAL, 0.02}, &(struct init_stream){.seed = 1}, &shape, x);
    ck_assert_double_eq_tol(measure(x, 5000).deviation, 0.02, 0.001);
    init_fill(&(struct nn_init){NN_INIT_UNIFORM, 0.5}, &(struct init_stream){.seed = 1}, &shape, x);
    ck_assert_double_eq_tol(measure(x, 5000).largest, 0.5, 0.001);
}
END_TEST

/* The largest distance of rows (or columns) from being orthogonal and `length` long. */
static double skew(const float *x, size_t rows, size_t cols, double length)
{
    const bool wide = rows <= cols;
    const size_t count = wide ? rows : cols;
    const size_t len = wide ? cols : rows;
    double worst = 0.0;

    for (size_t a = 0; a < count; a++) {
        for (size_t b = 0; b <= a; b++) {
            double sum = a == b ? -length * length : 0.0;
            for (size_t i = 0; i < len; i++)
                sum += wide ? (double)x[a * cols + i] * (double)x[b * cols + i]
                            : (double)x[i * cols + a] * (double)x[i * cols + b];
            worst = fmax(worst, fabs(sum));
        }
    }
    return worst;
}

START_TEST(init__orthogonal_is)
{
    static const size_t shapes[][2] = {{1, 1}, {1, 7}, {5, 1}, {64, 64}, {30, 101}, {97, 13}};
    static float x[200 * 200];

    for (size_t i = 0; i < sizeof shapes / sizeof shapes[0]; i++) {
        for (uint64_t seed = 0; seed < 20; seed++) {
            const struct init_shape shape = {.rows = shapes[i][0], .cols = shapes[i][1]};

            init_fill(&(struct nn_init){NN_INIT_ORTHOGONAL, 0}, &(struct init_stream){.seed = seed},
                      &shape, x);
            ck_assert_double_le(skew(x, shape.rows, shape.cols, 1.0), 1e-6);
            init_fill(&(struct nn_init){NN_INIT_ORTHOGONAL, 2}, &(struct init_stream){.seed = seed},
                      &shape, x);
            ck_assert_double_le(skew(x, shape.rows, shape.cols, 2.0), 4e-6);
        }
    }
}
END_TEST

START_TEST(init__golden_bits_of_every_kind)
{
    static const char *const expected[] = {
        [NN_INIT_KAIMING] = "372a7c1fbf0af541",
        [NN_INIT_KAIMING_UNIFORM] = "4804edeba18ffb29",
        [NN_INIT_XAVIER_NORMAL] = "18f76417febe1145",
        [NN_INIT_XAVIER] = "6e62b7d57ebfe9c2",
        [NN_INIT_LECUN] = "52f1cc15bc024ba7",
        [NN_INIT_LECUN_UNIFORM] = "35faaffad2def77b",
        [NN_INIT_ORTHOGONAL] = "51ba02e05f154922",
        [NN_INIT_NORMAL] = "38714bac290444e2",
        [NN_INIT_UNIFORM] = "c0e7dcb47d67ac49",
        [NN_INIT_CONSTANT] = "c1df1e083dc62fd1",
    };
    const struct init_shape shape = {.rows = 31, .cols = 45, .fan_in = 45, .fan_out = 31};
    float x[31 * 45];
    char hash[17];

    for (int kind = NN_INIT_KAIMING; kind <= NN_INIT_CONSTANT; kind++) {
        init_fill(&(struct nn_init){(enum nn_init_kind)kind, 0.5},
                  &(struct init_stream){.seed = 42, .tensor = 3}, &shape, x);
        nn_weights_hash(x, 31 * 45, hash);
        ck_assert_str_eq(hash, expected[kind]);
    }
}
END_TEST

/* In a vector that ends with the model, what stands behind it is somebody else's. */
START_TEST(init__norm_without_bias_writes_its_own_places)
{
    static const enum nn_kind kinds[] = {NN_BATCH_NORM, NN_LAYER_NORM};

    for (size_t i = 0; i < 2; i++) {
        const struct nn_layer layer = {.kind = kinds[i], .no_bias = true};
        const struct nn_description description = {
            .input = {5, 1, 1}, .layers = &layer, .count = 1};
        float weights[32];
        struct nn_model *model;

        for (size_t j = 0; j < 32; j++)
            weights[j] = 7.0f;
        ck_assert_int_eq(nn_model_build(&model, &description, NULL), 0);
        nn_model_init(model, 1, weights);
        for (size_t j = 0; j < 32; j++)
            ck_assert_int_eq(weights[j] == 7.0f, j >= nn_model_parameters(model));
        nn_model_free(model);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        init__normal_has_its_moments,
        init__uniform_fills_its_interval,
        init__prefixes_agree,
        init__kaiming_before_relu_else_xavier,
        init__golden_bits,
        init__schemes_have_their_deviations,
        init__values_as_given,
        init__orthogonal_is,
        init__golden_bits_of_every_kind,
        init__norm_without_bias_writes_its_own_places,
    };

    return RUN_SUITE("init", tests);
}
