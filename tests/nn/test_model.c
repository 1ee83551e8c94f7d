/* SPDX-License-Identifier: MIT */
#include "nn/nn.h"

#include "suite.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

static struct nn_model *open_ok(const char *json)
{
    struct nn_model *model = NULL;
    struct nn_error error = {.text = ""};

    ck_assert_msg(nn_model_open(&model, json, strlen(json), &error) == 0, "%s: %s", error.key,
                  error.text);
    return model;
}

START_TEST(model__table_of_tensors)
{
    struct nn_model *model =
        open_ok("{\"input\": [28, 28], \"layers\": [{\"dense\": 30}, \"relu\", {\"dense\": 20, "
                "\"bias\": false}, \"tanh\", {\"dense\": 10}], \"loss\": \"cross_entropy\"}");
    static const struct nn_tensor expected[] = {
        {.name = "0.weight", .offset = 0, .count = 23520, .rank = 2, .shape = {30, 784}},
        {.name = "0.bias", .offset = 23520, .count = 30, .rank = 1, .shape = {30}},
        {.name = "2.weight", .offset = 23550, .count = 600, .rank = 2, .shape = {20, 30}},
        {.name = "4.weight", .offset = 24150, .count = 200, .rank = 2, .shape = {10, 20}},
        {.name = "4.bias", .offset = 24350, .count = 10, .rank = 1, .shape = {10}},
    };

    ck_assert_uint_eq(nn_model_inputs(model), 784);
    ck_assert_uint_eq(nn_model_outputs(model), 10);
    ck_assert_uint_eq(nn_model_parameters(model), 24360);
    ck_assert_uint_eq(nn_model_tensors(model), 5);
    for (uint32_t i = 0; i < 5; i++) {
        struct nn_tensor tensor = nn_model_tensor(model, i);
        ck_assert_str_eq(tensor.name, expected[i].name);
        ck_assert_uint_eq(tensor.offset, expected[i].offset);
        ck_assert_uint_eq(tensor.count, expected[i].count);
        ck_assert_uint_eq(tensor.rank, expected[i].rank);
        for (int j = 0; j < NN_RANK_MAX; j++)
            ck_assert_uint_eq(tensor.shape[j], expected[i].shape[j]);
    }
    /* Twice the products forward, twice for the weights, twice for the inputs of all but one. */
    ck_assert_double_eq(nn_model_flops(model), 4.0 * 23520 + 6.0 * 600 + 6.0 * 200);
    nn_model_free(model);
}
END_TEST

START_TEST(model__activations_anywhere)
{
    struct nn_model *model =
        open_ok("{\"input\":[3],\"layers\":[\"tanh\",\"relu\",{\"dense\":4},\"relu\",\"sigmoid\","
                "{\"dense\":2,\"init\":\"xavier\"},\"tanh\"],\"loss\":\"mse\"}");

    ck_assert_uint_eq(nn_model_tensors(model), 4);
    const struct nn_tensor first = nn_model_tensor(model, 0), last = nn_model_tensor(model, 3);
    ck_assert_str_eq(first.name, "2.weight");
    ck_assert_str_eq(last.name, "5.bias");
    ck_assert_uint_eq(nn_model_parameters(model), 3 * 4 + 4 + 4 * 2 + 2);
    nn_model_free(model);
}
END_TEST

/* What is wrong, where the error must point, and a part of what it must say. */
static const struct {
    const char *json, *key, *text;
} faults[] = {
    {"", "", "line 1"},
    {"{", "", "line 1"},
    {"[]", "", "a model is an object"},
    {"{\"input\":[2],\"input\":[2]}", "", "duplicate"},
    {"{\"inputs\":[2]}", "inputs", "allowed: input, layers, loss"},
    {"{\"layers\":[{\"dense\":2}],\"loss\":\"mse\"}", "input", "is missing"},
    {"{\"input\":784,\"layers\":[{\"dense\":2}],\"loss\":\"mse\"}", "input",
     "[channels, height, width], got 784"},
    {"{\"input\":[],\"layers\":[{\"dense\":2}],\"loss\":\"mse\"}", "input",
     "the shape of a sample"},
    {"{\"input\":[1,1,1,1],\"layers\":[{\"dense\":2}],\"loss\":\"mse\"}", "input",
     "the shape of a sample"},
    {"{\"input\":[0],\"layers\":[{\"dense\":2}],\"loss\":\"mse\"}", "input[0]", "got 0"},
    {"{\"input\":[2,-3],\"layers\":[{\"dense\":2}],\"loss\":\"mse\"}", "input[1]", "got -3"},
    {"{\"input\":[1e3],\"layers\":[{\"dense\":2}],\"loss\":\"mse\"}", "input[0]", "integer"},
    {"{\"input\":[5000,5000],\"layers\":[{\"dense\":2}],\"loss\":\"mse\"}", "input", "16777216"},
    {"{\"input\":[2],\"loss\":\"mse\"}", "layers", "is missing"},
    {"{\"input\":[2],\"layers\":[],\"loss\":\"mse\"}", "layers", "1 to 1024"},
    {"{\"input\":[2],\"layers\":{},\"loss\":\"mse\"}", "layers", "1 to 1024"},
    {"{\"input\":[2],\"layers\":[\"relu\"],\"loss\":\"mse\"}", "layers", "nothing to train"},
    {"{\"input\":[2],\"layers\":[\"selu\"],\"loss\":\"mse\"}", "layers[0]",
     "the types are: dense, conv"},
    {"{\"input\":[2],\"layers\":[3],\"loss\":\"mse\"}", "layers[0]", "a layer is"},
    {"{\"input\":[2],\"layers\":[{}],\"loss\":\"mse\"}", "layers[0]", "a layer is"},
    {"{\"input\":[2],\"layers\":[\"dense\"],\"loss\":\"mse\"}", "layers[0].dense",
     "an object with the layer's parameter"},
    {"{\"input\":[2],\"layers\":[{\"dense\":0}],\"loss\":\"mse\"}", "layers[0].dense", "got 0"},
    {"{\"input\":[2],\"layers\":[{\"dense\":65537}],\"loss\":\"mse\"}", "layers[0].dense", "65536"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2.5}],\"loss\":\"mse\"}", "layers[0].dense", "got 2.5"},
    {"{\"input\":[2],\"layers\":[{\"dense\":\"10\"}],\"loss\":\"mse\"}", "layers[0].dense",
     "got \"10\""},
    {"{\"input\":[2],\"layers\":[{\"dense\":2},{\"dense\":2,\"unit\":1}],\"loss\":\"mse\"}",
     "layers[1].unit", "allowed: bias, init, name, from"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2,\"init\":\"he\"}],\"loss\":\"mse\"}",
     "layers[0].init", "xavier"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2,\"init\":1}],\"loss\":\"mse\"}", "layers[0].init",
     "got 1"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2,\"init\":\"normal\"}],\"loss\":\"mse\"}",
     "layers[0].init", "{\"normal\": 0.01}"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2,\"bias\":1}],\"loss\":\"mse\"}", "layers[0].bias",
     "true or false"},
    {"{\"input\":[2],\"layers\":[{\"relu\":2},{\"dense\":2}],\"loss\":\"mse\"}", "layers[0].relu",
     "must be true"},
    {"{\"input\":[2],\"layers\":[\"dropout\",{\"dense\":2}],\"loss\":\"mse\"}", "layers[0].dropout",
     "an object with the layer's parameter"},
    {"{\"input\":[2],\"layers\":[{\"dropout\":true},{\"dense\":2}],\"loss\":\"mse\"}",
     "layers[0].dropout", "must be a number"},
    {"{\"input\":[2],\"layers\":[{\"dropout\":1},{\"dense\":2}],\"loss\":\"mse\"}",
     "layers[0].dropout", "below 1"},
    {"{\"input\":[2],\"layers\":[{\"tanh\":-1},{\"dense\":2}],\"loss\":\"mse\"}", "layers[0].tanh",
     "above 0"},
    {"{\"input\":[2],\"layers\":[{\"tanh\":0},{\"dense\":2}],\"loss\":\"mse\"}", "layers[0].tanh",
     "above 0, or true, got 0"},
    {"{\"input\":[2],\"layers\":[{\"sigmoid\":0.0},{\"dense\":2}],\"loss\":\"mse\"}",
     "layers[0].sigmoid", "above 0, or true, got 0.0"},
    {"{\"input\":[2],\"layers\":[{\"leaky_relu\":0},{\"dense\":2}],\"loss\":\"mse\"}",
     "layers[0].leaky_relu", "(use relu for 0)"},
    {"{\"input\":[4,4],\"layers\":[{\"max_pool\":5},{\"dense\":2}],\"loss\":\"mse\"}",
     "layers[0].max_pool", "is larger than the input image"},
    {"{\"input\":[4,4],\"layers\":[{\"max_pool\":2,\"pad\":2},{\"dense\":2}],\"loss\":\"mse\"}",
     "layers[0].pad", "smaller than the kernel"},
    {"{\"input\":[4,4],\"layers\":[{\"max_pool\":[2,2,2]},{\"dense\":2}],\"loss\":\"mse\"}",
     "layers[0].max_pool", "[height, width]"},
    {"{\"input\":[3,4,4],\"layers\":[{\"conv\":4,\"kernel\":3,\"groups\":2}],\"loss\":\"mse\"}",
     "layers[0].groups", "must divide"},
    {"{\"input\":[4,4],\"layers\":[{\"conv\":4}],\"loss\":\"mse\"}", "layers[0].kernel",
     "is required and must be at least 1"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2},{\"add\":\"a\"}],\"loss\":\"mse\"}", "layers[1].add",
     "does not name an earlier layer"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2,\"name\":\"a\"},{\"dense\":3},{\"add\":\"a\"}],"
     "\"loss\":\"mse\"}",
     "layers[2].add", "shape 2 x 1 x 1, but the input is 3 x 1 x 1"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2,\"name\":\"a\"},{\"dense\":3},{\"dense\":2,\"from\":"
     "\"a\"}],\"loss\":\"mse\"}",
     "layers[1]", "no later layer uses this layer's output"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2}]}", "loss", "is missing"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2}],\"loss\":\"l1\"}", "loss", "got \"l1\""},
    {"{\"input\":[2],\"layers\":[{\"dense\":2}],\"loss\":\"what is longer than the line has room "
     "for is cut where that ends\"}",
     "loss", "got \"what is longer than the line has room for i..."},
    {"{\"input\":[2],\"layers\":[{\"dense\":2}],\"loss\":{\"huber\":-1}}", "loss",
     "above 0 (huber)"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2}],\"loss\":{\"huber\":0}}", "loss",
     "above 0 (huber)"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2}],\"loss\":{\"mse\":0}}", "loss", "or none"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2}],\"loss\":{\"cross_entropy\":1.1}}", "loss",
     "from 0 to 1"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2}],\"loss\":{\"mse\":3}}", "loss", "or none"},
    {"{\"input\":[2],\"layers\":[{\"dense\":2}],\"loss\":null}", "loss", "got null"},
    {"{\"input\":[65536],\"layers\":[{\"dense\":30000},{\"dense\":30000}],\"loss\":\"mse\"}",
     "layers[1].dense", "2^31"},
};

START_TEST(model__faults_name_place_and_remedy)
{
    for (size_t i = 0; i < sizeof faults / sizeof faults[0]; i++) {
        static char anything;
        struct nn_model *untouched = (void *)&anything;
        struct nn_model *model = untouched;
        struct nn_error error = {.text = ""};
        ck_assert_int_eq(nn_model_open(&model, faults[i].json, strlen(faults[i].json), &error),
                         NN_EINVAL);
        ck_assert_ptr_eq(model, untouched);
        ck_assert_msg(strcmp(error.key, faults[i].key) == 0, "%s: key \"%s\", not \"%s\"",
                      faults[i].json, error.key, faults[i].key);
        ck_assert_msg(strstr(error.text, faults[i].text) != NULL, "%s: \"%s\" lacks \"%s\"",
                      faults[i].json, error.text, faults[i].text);
        ck_assert_ptr_null(strchr(error.text, '\n'));
    }
}
END_TEST

START_TEST(model__at_most_1024_layers)
{
    for (int count = 1024; count <= 1025; count++) {
        char json[8192];
        size_t used = (size_t)snprintf(json, sizeof json,
                                       "{\"input\":[2],\"loss\":\"mse\",\"layers\":[{\"dense\":1}");
        for (int i = 1; i < count; i++)
            used += (size_t)snprintf(json + used, sizeof json - used, ",\"relu\"");
        snprintf(json + used, sizeof json - used, "]}");
        struct nn_model *model = NULL;
        int err = nn_model_open(&model, json, strlen(json), NULL);
        ck_assert_int_eq(err, count == 1024 ? 0 : NN_EINVAL);
        nn_model_free(model);
    }
}
END_TEST

/* A description cut anywhere is refused and never read beyond its end. */
START_TEST(model__truncated_anywhere)
{
    const char *json = "{\"input\":[2],\"layers\":[{\"dense\":2,\"init\":\"xavier\"},\"tanh\"],"
                       "\"loss\":\"mse\"}";

    for (size_t len = 0; len < strlen(json); len++) {
        struct nn_model *model = NULL;
        char *copy = malloc(len + 1);
        memcpy(copy, json, len);
        ck_assert_int_eq(nn_model_open(&model, copy, len, NULL), NN_EINVAL);
        free(copy);
    }
    nn_model_free(open_ok(json));
}
END_TEST

/* Of a description in C. */
static int build(struct nn_model **model, struct nn_shape input, const struct nn_layer *layer,
                 struct nn_error *error)
{
    const struct nn_description description = {.input = input, .layers = layer, .count = 1};

    return nn_model_build(model, &description, error);
}

START_TEST(model__a_sample_is_an_image_or_so_many_values)
{
    static const struct nn_layer dense = {.kind = NN_DENSE, .units = 10};
    struct nn_model *model;

    ck_assert_int_eq(build(&model, (struct nn_shape){.channels = 784}, &dense, NULL), 0);
    ck_assert_uint_eq(nn_model_inputs(model), 784);
    ck_assert_uint_eq(nn_model_parameters(model), 7850);
    nn_model_free(model);
}
END_TEST

START_TEST(model__a_loss_gets_only_what_it_uses)
{
    static const struct nn_layer dense = {.kind = NN_DENSE, .units = 10};
    static const struct {
        struct nn_loss loss;
        int result;
    } cases[] = {
        {{NN_CROSS_ENTROPY, 0}, 0},
        {{NN_CROSS_ENTROPY, 1}, 0},
        {{NN_CROSS_ENTROPY, 5}, NN_EINVAL},
        {{NN_CROSS_ENTROPY, -0.1}, NN_EINVAL},
        {{NN_MSE, 0}, 0},
        {{NN_MSE, 3}, NN_EINVAL},
        {{NN_BCE, 0.1}, NN_EINVAL},
        {{NN_HUBER, 1000}, 0},
        {{NN_HUBER, INFINITY}, NN_EINVAL},
        {{NN_HUBER, NAN}, NN_EINVAL},
        {{(enum nn_loss_kind)NN_LOSSES, 0}, NN_EINVAL},
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct nn_description description = {
            .input = {4, 1, 1}, .layers = &dense, .count = 1, .loss = cases[i].loss};
        struct nn_model *model = NULL;
        struct nn_error error = {.key = ""};

        ck_assert_int_eq(nn_model_build(&model, &description, &error), cases[i].result);
        ck_assert_str_eq(error.key, cases[i].result == 0 ? "" : "loss");
        nn_model_free(model);
    }
}
END_TEST

/* Products of these sizes are small again beyond 64 bits. */
START_TEST(model__sizes_do_not_overflow)
{
    static const struct nn_layer dense = {.kind = NN_DENSE, .units = 10};
    static const struct nn_layer conv = {
        .kind = NN_CONV, .units = 1, .kernel = {1u << 31, 1u << 31}, .pad = {INT32_MAX, INT32_MAX}};
    static const struct nn_shape shapes[] = {
        {0, 0, 0}, {0, 28, 28}, {1, 5000, 5000}, {1u << 31, 1u << 31, 4}};
    struct nn_model *model;
    struct nn_error error;

    for (size_t i = 0; i < sizeof shapes / sizeof shapes[0]; i++) {
        ck_assert_int_eq(build(&model, shapes[i], &dense, &error), NN_EINVAL);
        ck_assert_str_eq(error.key, "input");
    }
    ck_assert_int_eq(build(&model, (struct nn_shape){4, 2, 2}, &conv, &error), NN_EINVAL);
    ck_assert_str_eq(error.key, "layers[0].kernel");
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        model__table_of_tensors,
        model__activations_anywhere,
        model__faults_name_place_and_remedy,
        model__at_most_1024_layers,
        model__truncated_anywhere,
        model__a_sample_is_an_image_or_so_many_values,
        model__sizes_do_not_overflow,
        model__a_loss_gets_only_what_it_uses,
    };

    return RUN_SUITE("model", tests);
}
