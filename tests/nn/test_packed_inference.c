/* SPDX-License-Identifier: MIT */
/* nn_inference_run against nn_infer, which gets each sample beside a copy of itself. */
#include "nets.h"
#include "nn/internal/inference.h"
#include "nn/tuning.h"
#include "suite.h"

#include <math.h>
#include <string.h>

enum { DISTINCT = 3 }; /* samples that the oracle computes; a batch repeats them */

/* The seeds that a test tries; NETS_FACTOR multiplies them.  Emulated multiply-adds are slow. */
static uint64_t seeds(uint64_t count)
{
    const char *factor = getenv("NETS_FACTOR");

    if (factor != NULL)
        count *= strtoull(factor, NULL, 10);
    return strcmp(nn_isa(), "sse2") == 0 ? count / 8 : count;
}

static uint32_t roll(uint64_t *state, uint32_t below)
{
    *state = *state * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)(*state >> 33) % below;
}

/* ---------- imitated threads ---------- */

struct threads {
    uint32_t count;
    uint64_t state;
    size_t loops;
};

static uint32_t available(void *context)
{
    return ((struct threads *)context)->count;
}

static void run_shuffled(void *context, uint32_t parts, nn_part_fn *fn, void *arg)
{
    enum { PRIME = 65537 };
    struct threads *threads = context;
    const uint64_t first = roll(&threads->state, parts);

    threads->loops++;
    for (uint32_t i = 0; i < parts; i++)
        fn(arg, (uint32_t)((first + (uint64_t)i * PRIME) % parts),
           roll(&threads->state, threads->count));
}

/* ---------- the comparison ---------- */

struct trial {
    uint64_t seed;
    size_t count;
    struct threads *threads; /* or NULL */
    bool has_odd_values, freezes;
};

/* Mostly zeros of either sign, so that their signs reach the outputs. */
static void seed_odd_values(float *values, size_t count, uint64_t state)
{
    static const float rare[] = {INFINITY, -INFINITY, NAN, 1e-30f, -1e-30f, -1e-40f};

    if (roll(&state, 2) == 0) {
        values[roll(&state, (uint32_t)count)] = rare[roll(&state, 6)];
        return;
    }
    for (size_t i = 0; i < count; i++) {
        if (roll(&state, 16) > 0)
            values[i] = roll(&state, 4) == 0 ? 0.0f : -0.0f;
    }
}

static float *draw_weights(const struct nn_model *model, const struct trial *trial)
{
    float *weights = nn_floats(nn_model_parameters(model));
    uint64_t state = trial->seed;

    for (uint32_t t = 0; t < nn_model_tensors(model); t++) {
        const struct nn_tensor tensor = nn_model_tensor(model, t);
        const float scale = tensor.rank > 1 ? 2.0f / sqrtf((float)nn_tensor_cols(&tensor)) : 1.0f;

        for (size_t i = tensor.offset; i < tensor.offset + tensor.count; i++) {
            weights[i] = scale * ((float)roll(&state, 1 << 24) * 0x1p-23f - 1.0f);
            if (tensor.moving)
                weights[i] = 0.1f + fabsf(weights[i]);
        }
        if (trial->has_odd_values && roll(&state, 3) == 0)
            seed_odd_values(weights + tensor.offset, tensor.count, state);
    }
    return weights;
}

static float *draw_samples(size_t inputs, const struct trial *trial)
{
    float *samples = calloc(trial->count * inputs, sizeof *samples);

    for (size_t i = 0; i < trial->count * inputs; i++) {
        samples[i] = i < DISTINCT * inputs ? 2.0f * net_value(trial->seed + 1, i)
                                           : samples[i - DISTINCT * inputs];
        if (trial->has_odd_values && i + 1 == inputs)
            seed_odd_values(samples, inputs, trial->seed);
    }
    return samples;
}

/* Which NaN comes out depends on the compiler's order of operands. */
static bool has_same_bits(float a, float b)
{
    uint32_t bits[2];

    memcpy(&bits[0], &a, sizeof a);
    memcpy(&bits[1], &b, sizeof b);
    return bits[0] == bits[1] || (isnan(a) && isnan(b));
}

static bool matches_oracle(const struct nn_model *model, const float *weights, const float *samples,
                           size_t count, const float *outputs)
{
    const size_t inputs = nn_model_inputs(model), width = nn_model_outputs(model);
    float *pair = nn_floats(2 * inputs);
    struct nn_scratch *scratch;
    bool matches = true;

    ck_assert_int_eq(nn_scratch_open_inference(&scratch, model, 2), 0);
    for (size_t i = 0; i < count && i < DISTINCT; i++) {
        for (size_t j = 0; j < 2 * inputs; j++)
            pair[j] = samples[i * inputs + j / 2];
        nn_infer(scratch, weights, &(struct nn_batch){.x = pair, .count = 2});
        for (size_t copy = i; copy < count; copy += DISTINCT) {
            for (size_t j = 0; j < width; j++)
                matches &= has_same_bits(outputs[copy * width + j], nn_outputs(scratch)[2 * j]);
        }
    }
    nn_scratch_free(scratch);
    nn_floats_free(pair);
    return matches;
}

/* Freezes every other layer, and moves its tensors from the weights to the returned constants. */
static float *freeze(struct nn_model **model, float **weights)
{
    struct nn_tuning tuning = {.weighs_classes = false};
    struct nn_error error;

    memset(tuning.frozen, 0x55, sizeof tuning.frozen);
    if (nn_model_tune(model, &tuning, &error) < 0)
        return NULL;
    float *constants = nn_floats(nn_model_constants(*model));
    float *trained = nn_floats(nn_model_parameters(*model));

    nn_model_split(*model, *weights, trained, constants);
    nn_model_use_constants(*model, constants);
    nn_floats_free(*weights);
    *weights = trained;
    return constants;
}

/* Runs all samples, and then the first alone with the same scratch. */
static void check_model(struct nn_model *model, const struct trial *trial)
{
    const struct nn_pool_config config = {trial->threads ? trial->threads->count : 0, available,
                                          run_shuffled, trial->threads};
    const size_t width = nn_model_outputs(model);
    float *weights = draw_weights(model, trial);
    float *constants = trial->freezes ? freeze(&model, &weights) : NULL;
    float *samples = draw_samples(nn_model_inputs(model), trial);
    float *outputs = malloc((trial->count + 1) * width * sizeof *outputs);
    struct nn_inference *inference;
    struct nn_inference_scratch *scratch;

    ck_assert_int_eq(nn_inference_open(&inference, model, weights), 0);
    ck_assert_int_eq(nn_inference_scratch_open(&scratch, model, trial->threads ? &config : NULL),
                     0);
    nn_thread_init();
    nn_inference_run(inference, scratch, samples, trial->count, outputs + width);
    nn_inference_run(inference, scratch, samples, 1, outputs);
    bool matches = matches_oracle(model, weights, samples, trial->count, outputs + width);

    for (size_t j = 0; j < width; j++)
        matches &= has_same_bits(outputs[j], outputs[width + j]);
    ck_assert_msg(matches, "seed %llu, %zu samples", (unsigned long long)trial->seed, trial->count);
    nn_inference_scratch_free(scratch);
    nn_inference_free(inference);
    nn_model_free(model);
    nn_floats_free(weights);
    nn_floats_free(constants);
    free(samples);
    free(outputs);
}

static void check_net(struct net *net, uint64_t seed, size_t count_max)
{
    static const uint32_t thread_counts[] = {0, 2, 3, 8, 64};
    uint64_t state = seed;
    struct threads threads = {.count = thread_counts[roll(&state, 5)], .state = seed};
    struct trial trial = {.seed = seed, .threads = threads.count > 0 ? &threads : NULL};
    struct nn_model *model;
    struct nn_error error;

    trial.count = roll(&state, 8) == 0 ? count_max : 1 + roll(&state, (uint32_t)count_max);
    trial.has_odd_values = roll(&state, 3) == 0;
    trial.freezes = roll(&state, 4) == 0;
    net->description.unfused = roll(&state, 4) == 0;
    ck_assert_msg(nn_model_build(&model, &net->description, &error) == 0, "%s", error.text);
    check_model(model, &trial);
}

/* ---------- networks that fill blocks ---------- */

static struct nn_layer draw_wide_layer(uint64_t *state, uint32_t channels)
{
    static const enum nn_kind common[] = {NN_CONV, NN_CONV,     NN_CONV,       NN_RELU, NN_RELU,
                                          NN_ADD,  NN_MAX_POOL, NN_BATCH_NORM, NN_ADD,  NN_CONCAT};
    static const uint32_t units[] = {5, 14, 16, 16, 29, 32, 32, 48, 64, 77};
    struct nn_layer layer = {.kind = roll(state, 3) == 0 ? (enum nn_kind)roll(state, NN_KINDS)
                                                         : common[roll(state, 10)]};
    const uint32_t style = roll(state, 3);

    layer.no_bias = roll(state, 2) == 0;
    if (layer.kind == NN_CONV || layer.kind == NN_DENSE)
        layer.units = roll(state, 3) == 0 ? channels : units[roll(state, 10)];
    if (layer.kind == NN_CONV && roll(state, 3) == 0)
        layer.groups = roll(state, 2) == 0 ? 2 : channels;
    if (layer.kind == NN_NORMALIZE) {
        layer = (struct nn_layer){.kind = NN_NORMALIZE,
                                  .units = channels,
                                  .mean = {0.1f, -0.2f, 0.3f},
                                  .deviation = {0.5f, 0.7f, 1.1f}};
    }
    if (layer.kind != NN_CONV && layer.kind != NN_MAX_POOL && layer.kind != NN_AVG_POOL)
        return layer;
    for (int axis = 0; axis < 2; axis++) {
        const bool is_usual = style > 0, is_conv = layer.kind == NN_CONV;

        layer.kernel[axis] = is_usual && is_conv ? 3 : 1 + roll(state, 4);
        layer.stride[axis] = is_usual ? 0 : 1 + roll(state, 3);
        layer.pad[axis] = is_usual ? is_conv : roll(state, layer.kernel[axis]);
    }
    return layer;
}

/* Appends the layer, unless the network would not be valid with it. */
static bool try_layer(struct net *net, struct nn_layer layer)
{
    const size_t idx = net->description.count++;
    struct nn_model *model;
    struct nn_error error;

    snprintf(net->names[idx], sizeof net->names[idx], "n%u", (unsigned)(uint8_t)idx);
    layer.name = net->names[idx];
    net->layers[idx] = layer;
    if (nn_model_build(&model, &net->description, &error) < 0) {
        net->description.count--;
        return false;
    }
    nn_model_free(model);
    return true;
}

/* It can end in any layer, so that a last dense one does not hide the signs of zeros. */
static void draw_wide_net(struct net *net, uint64_t seed)
{
    static const uint32_t inputs[] = {1, 3, 3, 16, 19, 32};
    uint64_t state = ~seed;
    uint32_t channels = inputs[roll(&state, 6)];
    const size_t layers = 1 + roll(&state, 10);

    *net = (struct net){.description = {.input = {channels, 1, 1}, .layers = net->layers}};
    net->description.input.height += roll(&state, 14);
    net->description.input.width += roll(&state, 14);
    net->description.fast_math = roll(&state, 2) == 0;
    while (net->description.count < layers) {
        struct nn_layer layer = draw_wide_layer(&state, channels);
        const uint32_t count = (uint32_t)net->description.count;

        if ((layer.kind == NN_ADD || layer.kind == NN_CONCAT) && count > 0)
            layer.with = net->names[roll(&state, count)];
        if (try_layer(net, layer) && layer.units > 0)
            channels = layer.units;
    }
}

/* ---------- tests ---------- */

START_TEST(inference__small_networks_keep_their_bits)
{
    struct net net;

    for (uint64_t seed = 0; seed < seeds(400); seed++) {
        net_draw(&net, seed);
        check_net(&net, seed, 100);
    }
}
END_TEST

START_TEST(inference__wide_networks_keep_their_bits)
{
    struct net net;

    for (uint64_t seed = 0; seed < seeds(400); seed++) {
        draw_wide_net(&net, seed);
        check_net(&net, seed, seed % 8 == 0 ? 40 : 5);
    }
}
END_TEST

START_TEST(inference__fast_math_keeps_its_bits)
{
    struct net net;

    for (uint64_t seed = 1; seed <= seeds(24); seed++) {
        net_draw_fast(&net, seed);
        check_net(&net, seed, 6);
    }
}
END_TEST

static struct nn_model *open_model(const char *json)
{
    struct nn_model *model;
    struct nn_error error;

    ck_assert_msg(nn_model_open(&model, json, strlen(json), &error) == 0, "%s", error.text);
    return model;
}

/* The one pixel is 0, and its weight is -1.  The padding adds the first weight times 0 to -0. */
START_TEST(inference__padding_is_multiplied_in_a_batch_of_any_size)
{
    enum { COUNT = 64 + 32 + 19 };
    struct nn_model *model = open_model("{\"input\":[1,1,1],\"loss\":\"mse\",\"layers\":"
                                        "[{\"conv\":1,\"kernel\":3,\"pad\":1}]}");
    const float first_weights[] = {1.0f, -1.0f, INFINITY}, expected[] = {0.0f, -0.0f, NAN};
    const float samples[COUNT] = {0};
    struct nn_inference_scratch *scratch;

    ck_assert_int_eq(nn_inference_scratch_open(&scratch, model, NULL), 0);
    for (size_t k = 0; k < 3; k++) {
        const float weights[] = {first_weights[k], -1, -1, -1, -1, -1, -1, -1, -1, -0.0f};
        float outputs[COUNT];
        struct nn_inference *inference;

        ck_assert_int_eq(nn_inference_open(&inference, model, weights), 0);
        nn_inference_run(inference, scratch, samples, COUNT, outputs);
        for (size_t i = 0; i < COUNT; i++)
            ck_assert(has_same_bits(outputs[i], expected[k]));
        nn_inference_free(inference);
    }
    nn_inference_scratch_free(scratch);
    nn_model_free(model);
}
END_TEST

/* Many kernels and few tiles, in one round or two; more terms than one stretch; groups of whole
 * blocks. */
START_TEST(inference__large_layers_keep_their_bits)
{
    static const char *const models[] = {
        "{\"input\":[100,9,8],\"math\":\"fast\",\"loss\":\"mse\",\"layers\":["
        "{\"conv\":110,\"kernel\":3,\"pad\":1,\"name\":\"a\"},"
        "{\"conv\":110,\"kernel\":3,\"pad\":1,\"bias\":false},\"batch_norm\",{\"add\":\"a\"},"
        "\"relu\","
        "{\"conv\":96,\"kernel\":3},\"tanh\",{\"max_pool\":2}]}",
        "{\"input\":[260,7,10],\"loss\":\"mse\",\"layers\":[{\"conv\":260,\"kernel\":3,\"pad\":1}]"
        "}",
        "{\"input\":[64,5,9],\"loss\":\"mse\",\"layers\":["
        "{\"conv\":160,\"kernel\":3,\"pad\":1,\"groups\":2},\"relu\",{\"dense\":70}]}"};
    struct threads threads = {.count = 3};

    for (size_t i = 0; i < sizeof models / sizeof *models; i++)
        check_model(open_model(models[i]), &(struct trial){.count = 3, .threads = &threads});
}
END_TEST

/* It trains by Winograd's algorithm, and so without rounding, but predicts directly. */
START_TEST(inference__bf16_keeps_the_bits_of_a_small_convolution_in_a_whole_batch)
{
    check_model(open_model("{\"input\":[16,10,10],\"math\":\"bf16\",\"loss\":\"mse\",\"layers\":["
                           "{\"conv\":16,\"kernel\":3,\"pad\":1},{\"dense\":4}]}"),
                &(struct trial){.seed = 1, .count = 64});
}
END_TEST

START_TEST(inference__every_layer_of_one_image_is_shared_by_the_threads)
{
    /* Each of two runs has a loop for the input's copy, and one or two for each layer. */
    struct nn_model *model =
        open_model("{\"input\":[3,200,190],\"math\":\"fast\",\"loss\":\"mse\",\"layers\":["
                   "{\"conv\":32,\"kernel\":3,\"stride\":2,\"pad\":1},\"batch_norm\",\"relu\","
                   "{\"max_pool\":3,\"stride\":4,\"pad\":1},{\"conv\":32,\"kernel\":3,\"pad\":1},"
                   "{\"dense\":64}]}");
    struct threads threads = {.count = 8};

    check_model(model, &(struct trial){.seed = 1, .count = 1, .threads = &threads});
    ck_assert_uint_ge(threads.loops, 2 * 5);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        inference__small_networks_keep_their_bits,
        inference__wide_networks_keep_their_bits,
        inference__fast_math_keeps_its_bits,
        inference__large_layers_keep_their_bits,
        inference__padding_is_multiplied_in_a_batch_of_any_size,
        inference__bf16_keeps_the_bits_of_a_small_convolution_in_a_whole_batch,
        inference__every_layer_of_one_image_is_shared_by_the_threads};

    return RUN_SUITE("packed_inference", tests);
}
