/* SPDX-License-Identifier: MIT */
#define _POSIX_C_SOURCE 200809L

/* A leaf is a pure function: same bits wherever its operands lie, whoever computes it, however
 * often, in whatever scratch. */
#include "nn/nn.h"

#include "nn/src/base/cpu.h"
#include "nn/src/cpu/arena.h"
#include "nn/src/model/model.h"
#include "suite.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { LEAF = 32, INPUTS = 113, SLACK = 16, THREADS = 2, LEAVES = 8 };

static const char json[] = "{\"input\":[113],\"layers\":[{\"dense\":67},\"relu\",{\"dense\":45},"
                           "\"tanh\",{\"dense\":10}],\"loss\":\"cross_entropy\"}";

static struct nn_model *model;
static float *weights;

static void open_all(void)
{
    struct nn_error error = {.text = ""};

    ck_assert_msg(nn_blas_open(NULL, &error) == 0, "%s", error.text);
    nn_thread_init();
    ck_assert_int_eq(nn_model_open(&model, json, strlen(json), &error), 0);
    weights = nn_floats(nn_model_parameters(model));
    nn_model_init(model, 7, weights);
}

static void close_all(void)
{
    nn_floats_free(weights);
    nn_model_free(model);
}

struct place {
    size_t x, weights, gradient; /* floats behind a cache line */
    size_t samples_max;          /* of the scratch */
};

/* The hash of gradient and loss of leaf `number`. */
static uint64_t compute(uint32_t number, size_t count, const struct place *place)
{
    size_t parameters = nn_model_parameters(model);
    struct nn_scratch *scratch;
    uint32_t labels[LEAF];
    struct nn_result result;
    float *x = nn_floats(LEAF * INPUTS + SLACK);
    float *w = nn_floats(parameters + SLACK);
    float *g = nn_floats(parameters + SLACK);
    int err = nn_scratch_open(&scratch, model, place->samples_max);

    if (err < 0)
        abort();
    memcpy(w + place->weights, weights, parameters * sizeof *w);
    for (size_t i = 0; i < count * INPUTS; i++) {
        uint32_t words[4];
        nn_philox(number, i, 0, words);
        x[place->x + i] = (float)(words[0] >> 8) * 0x1p-24f;
    }
    for (uint32_t i = 0; i < count; i++)
        labels[i] = (i * 3 + number) % 10;
    const struct nn_batch batch = {.x = x + place->x, .labels = labels, .count = count};
    uint64_t hashes[2] = {0, 0};
    for (int repeat = 0; repeat < 3; repeat++) {
        nn_gradient(scratch, w + place->weights, &batch, g + place->gradient, &result);
        uint64_t hash = nn_hash64(g + place->gradient, parameters * sizeof *g);
        if (repeat > 0 && hash != hashes[0])
            abort();
        hashes[0] = hash;
    }
    memcpy(&hashes[1], &result.loss, sizeof hashes[1]);
    nn_scratch_free(scratch);
    nn_floats_free(x);
    nn_floats_free(w);
    nn_floats_free(g);
    return nn_hash64(hashes, sizeof hashes);
}

START_TEST(leaf__bits_do_not_depend_on_place)
{
    open_all();
    for (size_t count = 1; count <= LEAF; count += 31) {
        uint64_t expected = compute(0, count, &(struct place){.samples_max = LEAF});
        for (size_t offset = 1; offset < SLACK; offset += 3) {
            const struct place places[] = {
                {.x = offset, .samples_max = LEAF},
                {.weights = offset, .samples_max = LEAF},
                {.gradient = offset, .samples_max = count},
                {.x = offset, .weights = SLACK - offset, .gradient = 5, .samples_max = 2 * LEAF},
            };
            for (size_t i = 0; i < sizeof places / sizeof places[0]; i++)
                ck_assert_uint_eq(compute(0, count, &places[i]), expected);
        }
    }
    close_all();
}
END_TEST

struct worker {
    pthread_t thread;
    uint32_t first;
    uint64_t hashes[LEAVES];
};

static void *work(void *arg)
{
    struct worker *worker = arg;

    nn_thread_init();
    for (uint32_t i = 0; i < LEAVES; i++) {
        uint32_t number = (worker->first + i) % LEAVES;
        worker->hashes[number] = compute(number, LEAF, &(struct place){.samples_max = LEAF});
    }
    return NULL;
}

START_TEST(leaf__threads_in_parallel_give_the_bits_of_one)
{
    uint64_t expected[LEAVES];
    struct worker workers[THREADS];

    open_all();
    for (uint32_t i = 0; i < LEAVES; i++) {
        expected[i] = compute(i, LEAF, &(struct place){.samples_max = LEAF});
        for (uint32_t j = 0; j < i; j++)
            ck_assert_uint_ne(expected[i], expected[j]);
    }
    for (uint32_t i = 0; i < THREADS; i++) {
        workers[i].first = i * (LEAVES / THREADS);
        ck_assert_int_eq(pthread_create(&workers[i].thread, NULL, work, &workers[i]), 0);
    }
    for (int i = 0; i < THREADS; i++) {
        ck_assert_int_eq(pthread_join(workers[i].thread, NULL), 0);
        ck_assert_mem_eq(workers[i].hashes, expected, sizeof expected);
    }
    close_all();
}
END_TEST

static uint64_t fingerprint(const char *description, uint64_t seed, size_t leaf)
{
    struct nn_model *other;
    uint64_t out = 0;

    ck_assert_int_eq(nn_model_open(&other, description, strlen(description), NULL), 0);
    ck_assert_int_eq(nn_fingerprint(other, seed, leaf, &out), 0);
    nn_model_free(other);
    return out;
}

START_TEST(fingerprint__same_again_and_different_for_what_differs)
{
    static const char format[] = "{\"input\":[9],\"layers\":[{\"dense\":%d},\"%s\",{\"dense\":4}],"
                                 "\"loss\":\"%s\"}";
    char others[4][128];

    snprintf(others[0], sizeof others[0], format, 8, "relu", "mse");
    snprintf(others[1], sizeof others[1], format, 8, "tanh", "mse");
    snprintf(others[2], sizeof others[2], format, 8, "relu", "cross_entropy");
    snprintf(others[3], sizeof others[3], format, 7, "relu", "mse");
    open_all();
    uint64_t expected = fingerprint(others[0], 1, LEAF);
    ck_assert_uint_eq(fingerprint(others[0], 1, LEAF), expected);
    ck_assert_uint_ne(fingerprint(others[0], 2, LEAF), expected);
    ck_assert_uint_ne(fingerprint(others[0], 1, LEAF - 1), expected);
    for (int i = 1; i < 4; i++)
        ck_assert_uint_ne(fingerprint(others[i], 1, LEAF), expected);
    close_all();
}
END_TEST

/* BLAS is opened once in a process, so each kernel gets a process of its own. */
static uint64_t fingerprint_in_child(const char *kernel)
{
    int ends[2];
    uint64_t out = 0;
    int status;

    ck_assert_int_eq(pipe(ends), 0);
    pid_t child = fork();
    ck_assert_int_ge(child, 0);
    if (child == 0) {
        if (kernel && nn_blas_open(kernel, NULL) < 0)
            _exit(1);
        nn_thread_init();
        out = fingerprint(json, 1, LEAF);
        _exit(write(ends[1], &out, sizeof out) == (ssize_t)sizeof out ? 0 : 1);
    }
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert_int_eq(status, 0);
    ck_assert_int_eq(read(ends[0], &out, sizeof out), (int)sizeof out);
    close(ends[0]);
    close(ends[1]);
    return out;
}

START_TEST(fingerprint__does_not_depend_on_openblas)
{
    uint64_t plain = fingerprint_in_child(NULL);

    ck_assert_uint_eq(fingerprint_in_child(cpu_class_here() >= CPU_AVX2 ? "Haswell" : NULL), plain);
}
END_TEST

static void check_lone_sample(const char *text)
{
    enum { COUNT = 5 };
    struct nn_scratch *work;

    nn_thread_init();
    ck_assert_int_eq(nn_model_open(&model, text, strlen(text), NULL), 0);
    ck_assert_int_eq(nn_scratch_open_inference(&work, model, COUNT), 0);
    weights = nn_floats(model->parameters);
    nn_model_init(model, 7, weights);
    float *x = nn_floats(COUNT * model->inputs), *want = nn_floats(COUNT * model->outputs);
    size_t wrong = 0;

    for (size_t count = COUNT; count > 0; count--) {
        for (size_t i = 0; i < count * model->inputs; i++)
            x[i] = (float)((i / count * COUNT + i % count) * 7919 % 1009) / 997.0f;
        const float *y = nn_infer(work, weights, &(struct nn_batch){.x = x, .count = count});

        if (count == COUNT)
            memcpy(want, y, COUNT * model->outputs * sizeof *y);
        for (size_t i = 0; i < count * model->outputs; i++)
            wrong += y[i] != want[i / count * COUNT + i % count];
    }
    ck_assert_uint_eq(wrong, 0);
    nn_floats_free(want);
    nn_floats_free(x);
    nn_scratch_free(work);
    close_all();
}

/* One or two images take other paths through the transforms and products than five do.  All these
 * layers are large enough to be evaluated in tiles. */
START_TEST(leaf__fast_math_gives_a_lone_image_the_bits_of_a_batch)
{
    static const char fast[] =
        "{\"input\":[17,19,17],\"math\":\"fast\",\"layers\":["
        "{\"conv\":20,\"kernel\":3,\"pad\":1},"
        "{\"conv\":100,\"kernel\":3},{\"max_pool\":2},{\"conv\":90,\"kernel\":3,\"pad\":1},"
        "{\"conv\":40,\"kernel\":3,\"pad\":1}],\"loss\":\"mse\"}";

    check_lone_sample(fast);
}
END_TEST

START_TEST(leaf__partial_sums_give_a_lone_sample_the_bits_of_a_batch)
{
    check_lone_sample(
        "{\"input\":[333],\"layers\":[\"layer_norm\",\"tanh\",\"softmax\"],\"loss\":\"mse\"}");
}
END_TEST

/* The hashes of a convolution's results. */
struct conv_bits {
    uint64_t prediction, gradient;
};

static struct conv_bits bits_of_conv(const char *math, int side)
{
    enum { COUNT = 2 };
    char conv[128];
    struct nn_scratch *work;
    struct nn_result result;

    snprintf(conv, sizeof conv,
             "{\"input\":[64,%d,%d],\"math\":\"%s\",\"loss\":\"mse\","
             "\"layers\":[{\"conv\":64,\"kernel\":3,\"pad\":1}]}",
             side, side, math);
    ck_assert_int_eq(nn_model_open(&model, conv, strlen(conv), NULL), 0);
    ck_assert_int_eq(nn_scratch_open(&work, model, COUNT), 0);
    weights = nn_floats(model->parameters);
    nn_model_init(model, 7, weights);
    float *gradient = nn_floats(model->parameters);
    const struct nn_batch batch = {.x = weights, .targets = weights, .count = COUNT};

    nn_gradient(work, weights, &batch, gradient, &result);
    const struct conv_bits bits = {
        nn_hash64(nn_infer(work, weights, &batch), COUNT * model->outputs * sizeof(float)),
        nn_hash64(gradient, model->parameters * sizeof(float))};

    nn_floats_free(gradient);
    nn_scratch_free(work);
    close_all();
    return bits;
}

START_TEST(leaf__small_images_train_in_tiles_but_are_predicted_directly)
{
    nn_thread_init();
    for (int side = 3; side <= 7; side++) {
        const struct conv_bits fast = bits_of_conv("fast", side);
        const struct conv_bits standard = bits_of_conv("standard", side);

        ck_assert_int_eq(fast.prediction == standard.prediction, side < 6);
        ck_assert_uint_ne(fast.gradient, standard.gradient);
    }
}
END_TEST

/* The model is large enough for slices of 8, which must not leave the 17th sample alone. */
START_TEST(leaf__inference_scratch_gives_the_same_outputs)
{
    enum { COUNT = 17, CLASSES = 3 };
    static const char large[] =
        "{\"input\":[128,128],\"layers\":[{\"conv\":4,\"kernel\":1,\"name\":\"a\"},"
        "{\"conv\":4,\"kernel\":1},\"batch_norm\",\"relu\",{\"conv\":4,\"kernel\":1},"
        "\"batch_norm\",{\"add\":\"a\"},{\"max_pool\":8},{\"dense\":3},\"softmax\"],"
        "\"loss\":\"cross_entropy\"}";
    struct nn_scratch *full, *small;
    struct layout layout;

    nn_thread_init();
    ck_assert_int_eq(nn_model_open(&model, large, strlen(large), NULL), 0);
    arena_lay_out_inference(&layout, &model->plan, COUNT);
    ck_assert_uint_gt(layout.floats, 4 << 20);
    ck_assert_uint_lt(layout.floats * sizeof(float),
                      nn_model_cost(model, COUNT, false).arena_bytes);
    ck_assert_int_eq(nn_scratch_open(&full, model, COUNT), 0);
    ck_assert_int_eq(nn_scratch_open_inference(&small, model, COUNT), 0);
    weights = nn_floats(model->parameters);
    nn_model_init(model, 7, weights);
    float *x = nn_floats(COUNT * model->inputs);

    for (size_t i = 0; i < COUNT * model->inputs; i++)
        x[i] = (float)(i * 7919 % 1009) / 997.0f;
    for (size_t count = 1; count <= COUNT; count += COUNT - 1) {
        const struct nn_batch batch = {.x = x, .count = count};
        const size_t len = count * CLASSES * sizeof *x;

        ck_assert_mem_eq(nn_infer(small, weights, &batch), nn_infer(full, weights, &batch), len);
        ck_assert_mem_eq(nn_outputs(small), nn_outputs(full), len);
    }
    nn_floats_free(x);
    nn_scratch_free(full);
    nn_scratch_free(small);
    close_all();
}
END_TEST

START_TEST(plan__shortcuts_share_one_gated_gradient)
{
    static const char residual[] =
        "{\"input\":[8,8],\"layers\":[{\"conv\":4,\"kernel\":1},\"batch_norm\",\"relu\","
        "{\"max_pool\":3,\"stride\":2,\"name\":\"a\"},"
        "{\"conv\":4,\"kernel\":1},{\"conv\":4,\"kernel\":1},\"batch_norm\",{\"add\":\"a\"},"
        "{\"relu\":true,\"name\":\"b\"},"
        "{\"conv\":4,\"kernel\":1},{\"conv\":4,\"kernel\":1},\"batch_norm\",{\"add\":\"b\"},"
        "\"relu\",{\"dense\":3}],\"loss\":\"mse\"}";
    struct nn_model *network;
    struct layout layout;

    ck_assert_int_eq(nn_model_open(&network, residual, strlen(residual), NULL), 0);
    arena_lay_out(&layout, &network->plan, 8);
    ck_assert_uint_eq(network->plan.count, 6); /* five convolutions and the dense layer */
    ck_assert_uint_eq(layout.dy[0], layout.dy[2]);
    ck_assert_uint_eq(layout.dy[2], layout.dy[4]);
    ck_assert(layout.shortcuts[2].dy_is_gated);
    ck_assert(!layout.shortcuts[4].dy_is_gated); /* a dense layer cannot do it */
    nn_model_free(network);
}
END_TEST

START_TEST(plan__joins_copy_no_gradient)
{
    static const char joins[] = "{\"input\":[16],\"layers\":[{\"dense\":16,\"name\":\"a\"},{"
                                "\"dense\":16},{\"add\":\"a\",\"name\":\"b\"},"
                                "{\"dense\":7},{\"concat\":\"b\"},{\"dense\":32,\"name\":\"c\"},{"
                                "\"dense\":16},{\"concat\":\"c\"}],\"loss\":\"mse\"}";
    struct nn_model *network;
    struct layout layout;

    ck_assert_int_eq(nn_model_open(&network, joins, strlen(joins), NULL), 0);
    arena_lay_out(&layout, &network->plan, 8);
    ck_assert_uint_eq(layout.dy[0], layout.dy[2]);
    ck_assert_uint_eq(layout.dy[1], layout.dy[2]);
    ck_assert(!layout.shortcuts[4].hands_on_dy[1]); /* it would start within a cache line */
    ck_assert_uint_eq(layout.dy[5], layout.dy[7]);
    ck_assert_uint_eq(layout.dy[6], layout.dy[7]);
    ck_assert_uint_eq(layout.shortcuts[5].dy_skip, 16);
    nn_model_free(network);
}
END_TEST

/* In the backward pass, the first add is followed by a convolution that adds to the shortcut's
 * gradient while it reads its own.  Between the second add and its inputs, another step writes a
 * gradient. */
START_TEST(plan__an_add_copies_a_gradient_that_would_change_too_soon)
{
    static const char joins[] =
        "{\"input\":[4,4],\"layers\":[{\"conv\":2,\"kernel\":1,\"name\":\"a\"},{\"conv\":2,"
        "\"kernel\":1},"
        "{\"add\":\"a\",\"name\":\"b\"},{\"silu\":true,\"name\":\"c\"},{\"gelu\":true,\"from\":"
        "\"b\",\"name\":\"d\"},"
        "{\"add\":\"b\",\"from\":\"c\"},{\"concat\":\"d\"}],\"loss\":\"mse\"}";
    struct nn_model *network;
    struct layout layout;

    ck_assert_int_eq(nn_model_open(&network, joins, strlen(joins), NULL), 0);
    arena_lay_out(&layout, &network->plan, 8);
    ck_assert_uint_ne(layout.dy[0], layout.dy[1]);
    ck_assert_uint_ne(layout.dy[2], layout.dy[3]);
    nn_model_free(network);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        plan__shortcuts_share_one_gated_gradient,
        plan__joins_copy_no_gradient,
        plan__an_add_copies_a_gradient_that_would_change_too_soon,
        leaf__partial_sums_give_a_lone_sample_the_bits_of_a_batch,
        leaf__bits_do_not_depend_on_place,
        leaf__threads_in_parallel_give_the_bits_of_one,
        leaf__fast_math_gives_a_lone_image_the_bits_of_a_batch,
        leaf__small_images_train_in_tiles_but_are_predicted_directly,
        leaf__inference_scratch_gives_the_same_outputs,
        fingerprint__same_again_and_different_for_what_differs,
        fingerprint__does_not_depend_on_openblas,
    };

    return RUN_SUITE("leaf", tests);
}
