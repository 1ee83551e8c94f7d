/* SPDX-License-Identifier: MIT */
/*
 * nn-bench: how fast nn trains, answers and multiplies, as one line of JSON.
 *
 *   nn-bench train --model lenet5 --batch 64 [--leaf 32] [--threads 1] [--opt sgd|momentum|adam]
 *                  [--secs 1] [--data DIR]
 *   nn-bench infer --model lenet5 --batch 1 [--secs 1] [--data DIR]
 *   nn-bench gemm --shape MxNxK [--secs 1]
 *
 * Models: lenet5, nielsen, mlp512, udp200, wide2048.  A step of train is what a cluster does in
 * one: order and gather the samples, the gradient of each leaf (of the whole batch if --leaf is not
 * there), their sum, optimiser; the threads share the leaves.  "sps" is samples a second by the
 * clock on the wall, "cpu_sps" by the time the processors gave us: on a busy machine the second is
 * the one to compare.
 */
#define _POSIX_C_SOURCE 200809L

#include "nn/nn.h"

#include <cluster/threads/thread_pool.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { EXIT_FAILED = 1, EXIT_USAGE = 2, CLASSES = 10, THREADS_MAX = 64, CALLS_MAX = 1 << 20 };

static const double warm_up_s = 0.3;

struct options {
    const char *task, *model, *opt, *data, *shape;
    long batch, leaf, threads; /* leaf 0: the batch */
    double secs;
};

static const struct {
    const char *name, *json;
} models[] = {
    {"lenet5", "{\"input\":[1,28,28],\"layers\":[{\"conv\":6,\"kernel\":5,\"pad\":2},\"tanh\","
               "{\"max_pool\":2},{\"conv\":16,\"kernel\":5},\"tanh\",{\"max_pool\":2},"
               "{\"dense\":120},\"tanh\",{\"dense\":84},\"tanh\",{\"dense\":10}],"
               "\"loss\":\"cross_entropy\"}"},
    {"nielsen", "{\"input\":[1,28,28],\"layers\":[{\"conv\":20,\"kernel\":5},{\"max_pool\":2},"
                "{\"dense\":100},\"sigmoid\",{\"dense\":10}],\"loss\":\"cross_entropy\"}"},
    {"mlp512", "{\"input\":[784],\"layers\":[{\"dense\":512},\"relu\",{\"dense\":512},\"relu\","
               "{\"dense\":10}],\"loss\":\"cross_entropy\"}"},
    {"udp200", "{\"input\":[784],\"layers\":[{\"dense\":200},\"sigmoid\",{\"dense\":200},"
               "\"sigmoid\",{\"dense\":200},\"sigmoid\",{\"dense\":10}],"
               "\"loss\":\"cross_entropy\"}"},
    {"wide2048", "{\"input\":[784],\"layers\":[{\"dense\":2048},\"relu\",{\"dense\":2048},"
                 "\"relu\",{\"dense\":10}],\"loss\":\"cross_entropy\"}"},
};

static const struct {
    const char *name;
    struct nn_optim optim;
} optims[] = {
    {"sgd", {.kind = NN_SGD, .lr = 0.05}},
    {"momentum", {.kind = NN_MOMENTUM, .lr = 0.05, .momentum = 0.9}},
    {"adam", {.kind = NN_ADAM, .lr = 0.001, .beta1 = 0.9, .beta2 = 0.999, .epsilon = 1e-8}},
};

static double read_clock(clockid_t clock)
{
    struct timespec now;

    clock_gettime(clock, &now);
    return (double)now.tv_sec + 1e-9 * (double)now.tv_nsec;
}

static int fail(const char *what, const struct nn_error *error)
{
    fprintf(stderr, "nn-bench: %s%s%s\n", what, error == NULL ? "" : ": ",
            error == NULL ? "" : error->text);
    return EXIT_FAILED;
}

struct bench;

/* What one thread works on. */
struct worker {
    struct bench *bench;
    size_t number;
    struct nn_scratch *scratch;
    float *x;
    uint32_t *labels;
    uint64_t *ids;
    double loss; /* of its leaves in this step */
};

/* Zeroed, then filled by bench_open. */
struct bench {
    struct nn_model *model;
    struct nn_dataset *data;
    struct nn_optim optim;
    size_t batch, leaf, leaves, threads, parameters;
    float *weights, *state;
    float *gradients; /* (leaves, parameters) */
    struct worker workers[THREADS_MAX];
    struct thread_pool *pool;
    uint64_t step;
    double first_loss, last_loss; /* a sample */
};

static int read_data(struct bench *bench, const char *dir)
{
    struct nn_error error = {.text = ""};
    char images[NN_PATH_MAX], labels[NN_PATH_MAX];

    for (int zipped = 0; zipped < 2; zipped++) {
        const char *suffix = zipped ? ".gz" : "";
        snprintf(images, sizeof images, "%s/train-images-idx3-ubyte%s", dir, suffix);
        snprintf(labels, sizeof labels, "%s/train-labels-idx1-ubyte%s", dir, suffix);
        if (access(images, R_OK) == 0)
            break;
    }
    if (nn_dataset_read(&bench->data, images, labels, 0, CLASSES, &error) < 0)
        return fail("data", &error);
    return 0;
}

/* The model, optimiser and sizes that the user named. */
static int read_options(struct bench *bench, const struct options *options)
{
    struct nn_error error = {.text = ""};
    const char *json = NULL;
    bool has_optim = false;

    for (size_t i = 0; i < sizeof models / sizeof models[0]; i++) {
        if (strcmp(options->model, models[i].name) == 0)
            json = models[i].json;
    }
    for (size_t i = 0; i < sizeof optims / sizeof optims[0]; i++) {
        if (strcmp(options->opt, optims[i].name) == 0) {
            bench->optim = optims[i].optim;
            has_optim = true;
        }
    }
    if (json == NULL || !has_optim || options->batch < 1 || options->leaf < 0 ||
        options->threads < 1 || options->threads > THREADS_MAX) {
        fail("invalid --model, --opt, --batch, --leaf or --threads", NULL);
        return EXIT_USAGE;
    }
    bench->batch = (size_t)options->batch;
    bench->threads = (size_t)options->threads;
    bench->leaf = options->leaf > 0 ? (size_t)options->leaf : bench->batch / bench->threads;
    if (bench->leaf == 0 || bench->batch % bench->leaf != 0) {
        fail("--batch must be a multiple of the leaf size", NULL);
        return EXIT_USAGE;
    }
    bench->leaves = bench->batch / bench->leaf;
    return nn_model_open(&bench->model, json, strlen(json), &error) < 0 ? fail("model", &error) : 0;
}

static bool worker_open(struct worker *worker, const struct bench *bench)
{
    worker->x = nn_floats(bench->leaf * nn_model_inputs(bench->model));
    worker->labels = calloc(bench->leaf, sizeof *worker->labels);
    worker->ids = calloc(bench->leaf, sizeof *worker->ids);
    return worker->x != NULL && worker->labels != NULL && worker->ids != NULL &&
           nn_scratch_open(&worker->scratch, bench->model, bench->leaf) == 0;
}

static int bench_open(struct bench *bench, const struct options *options)
{
    int status = read_options(bench, options);

    if (status != 0)
        return status;
    bench->parameters = nn_model_parameters(bench->model);
    bench->weights = nn_floats(bench->parameters);
    bench->gradients = nn_floats(bench->parameters * bench->leaves);
    bench->state = nn_floats(bench->parameters * nn_optim_vectors(&bench->optim));
    if (bench->weights == NULL || bench->gradients == NULL || bench->state == NULL)
        return fail("out of memory", NULL);
    for (size_t i = 0; i < bench->threads; i++) {
        bench->workers[i].bench = bench;
        bench->workers[i].number = i;
        if (!worker_open(&bench->workers[i], bench))
            return fail("out of memory", NULL);
    }
    nn_model_init(bench->model, 1, bench->weights);
    return read_data(bench, options->data);
}

static void bench_close(struct bench *bench)
{
    for (size_t i = 0; i < bench->threads; i++) {
        nn_scratch_free(bench->workers[i].scratch);
        nn_floats_free(bench->workers[i].x);
        free(bench->workers[i].labels);
        free(bench->workers[i].ids);
    }
    nn_dataset_free(bench->data);
    nn_model_free(bench->model);
    nn_floats_free(bench->weights);
    nn_floats_free(bench->gradients);
    nn_floats_free(bench->state);
}

/* Samples from place `first` of all epochs on. */
static struct nn_batch gather(struct worker *worker, uint64_t first)
{
    static const struct nn_normalize normalize = {.scale = 1.0 / 255.0, .deviation = 1.0};
    const struct bench *bench = worker->bench;
    const uint64_t samples = nn_dataset_count(bench->data);

    for (size_t i = 0; i < bench->leaf; i++)
        worker->ids[i] = nn_order(1, (first + i) / samples, samples, (first + i) % samples);
    if (nn_dataset_gather(bench->data, &normalize, worker->ids, bench->leaf, worker->x,
                          worker->labels) < 0)
        abort();
    return (struct nn_batch){.x = worker->x, .labels = worker->labels, .count = bench->leaf};
}

/* ---------- train ---------- */

static void compute_leaves(void *arg, uint32_t part, uint32_t thread)
{
    struct bench *bench = arg;
    struct worker *worker = &bench->workers[part];

    (void)thread;
    worker->loss = 0.0;
    for (size_t leaf = worker->number; leaf < bench->leaves; leaf += bench->threads) {
        const struct nn_batch batch =
            gather(worker, bench->step * bench->batch + leaf * bench->leaf);
        struct nn_result result;

        nn_gradient(worker->scratch, bench->weights, &batch,
                    bench->gradients + leaf * bench->parameters, &result);
        worker->loss += result.loss;
    }
}

/* Each part adds up and applies its share of the parameters.  No optimiser here clips: that would
 * need the whole sum first. */
static void apply_part(void *arg, uint32_t part, uint32_t thread)
{
    struct bench *bench = arg;
    struct nn_optim optim = bench->optim;
    const size_t begin = bench->parameters * part / bench->threads;
    const size_t count = bench->parameters * (part + 1) / bench->threads - begin;
    float *gradients = bench->gradients + begin;

    for (size_t width = 1; width < bench->leaves; width *= 2) {
        for (size_t leaf = 0; leaf + width < bench->leaves; leaf += 2 * width)
            nn_add(gradients + leaf * bench->parameters,
                   gradients + (leaf + width) * bench->parameters, count);
    }
    (void)thread;
    optim.part = part;
    optim.parts = (uint32_t)bench->threads;
    nn_optim_apply(&optim, bench->model, bench->step, bench->batch, bench->weights,
                   bench->gradients, bench->state);
}

static void take_step(struct bench *bench)
{
    thread_pool_run(bench->pool, (uint32_t)bench->threads, compute_leaves, bench);
    bench->step++;
    thread_pool_run(bench->pool, (uint32_t)bench->threads, apply_part, bench);
    bench->last_loss = 0.0;
    for (size_t i = 0; i < bench->threads; i++)
        bench->last_loss += bench->workers[i].loss / (double)bench->batch;
    if (bench->step == 1)
        bench->first_loss = bench->last_loss;
}

static void time_steps(struct bench *bench, const struct options *options)
{
    const double start = read_clock(CLOCK_MONOTONIC);

    while (read_clock(CLOCK_MONOTONIC) - start < warm_up_s || bench->step < 5)
        take_step(bench);
    double wall = read_clock(CLOCK_MONOTONIC), cpu = read_clock(CLOCK_PROCESS_CPUTIME_ID);
    const uint64_t before = bench->step;
    while (read_clock(CLOCK_MONOTONIC) - wall < options->secs || bench->step - before < 3)
        take_step(bench);
    wall = read_clock(CLOCK_MONOTONIC) - wall;
    cpu = read_clock(CLOCK_PROCESS_CPUTIME_ID) - cpu;

    const double samples = (double)((bench->step - before) * bench->batch);
    printf("{\"kind\": \"train\", \"model\": \"%s\", \"batch\": %zu, \"leaf\": %zu, "
           "\"opt\": \"%s\", \"threads\": %zu, \"sps\": %.0f, \"cpu_sps\": %.0f, "
           "\"gflops\": %.1f, \"first_loss\": %.4f, \"last_loss\": %.4f}\n",
           options->model, bench->batch, bench->leaf, options->opt, bench->threads, samples / wall,
           samples / cpu, 1e-9 * nn_model_flops(bench->model) * samples / cpu, bench->first_loss,
           bench->last_loss);
}

static int run_train(struct bench *bench, const struct options *options)
{
    if (thread_pool_open(&bench->pool, (uint32_t)bench->threads, nn_thread_init) < 0)
        return fail("cannot start a thread", NULL);
    time_steps(bench, options);
    thread_pool_free(bench->pool);
    return 0;
}

/* ---------- infer ---------- */

static int by_size(const void *a, const void *b)
{
    const double x = *(const double *)a, y = *(const double *)b;

    return (x > y) - (x < y);
}

/* Each call by itself, on samples that are in memory already; "sps" is that of the median call. */
static int run_infer(struct bench *bench, const struct options *options)
{
    double *times = calloc(CALLS_MAX, sizeof *times);
    const double start = read_clock(CLOCK_MONOTONIC);
    size_t count = 0;

    if (times == NULL)
        return fail("out of memory", NULL);
    for (uint64_t i = 0; count < CALLS_MAX; i++) {
        const struct nn_batch batch = gather(&bench->workers[0], i * bench->leaf);
        const double before = read_clock(CLOCK_MONOTONIC);

        nn_infer(bench->workers[0].scratch, bench->weights, &batch);
        const double after = read_clock(CLOCK_MONOTONIC);
        if (after - start > warm_up_s)
            times[count++] = 1e6 * (after - before);
        if (after - start > warm_up_s + options->secs)
            break;
    }
    qsort(times, count, sizeof *times, by_size);
    printf("{\"kind\": \"infer\", \"model\": \"%s\", \"batch\": %zu, \"p50_us\": %.2f, "
           "\"p99_us\": %.2f, \"sps\": %.0f}\n",
           options->model, bench->leaf, times[count / 2], times[count * 99 / 100],
           1e6 * (double)bench->leaf / times[count / 2]);
    free(times);
    return 0;
}

/* ---------- gemm ---------- */

/* "64x200x784" */
static bool parse_shape(const char *text, size_t shape[3])
{
    for (int i = 0; i < 3; i++) {
        char *end;
        errno = 0;
        unsigned long long size = strtoull(text, &end, 10);
        if (end == text || errno != 0 || size < 1 || size > UINT16_MAX || *end != (i < 2 ? 'x' : 0))
            return false;
        shape[i] = (size_t)size;
        text = end + 1;
    }
    return true;
}

static int run_gemm(const struct options *options)
{
    size_t shape[3];

    if (!parse_shape(options->shape, shape)) {
        fail("--shape must be MxNxK", NULL);
        return EXIT_USAGE;
    }
    const size_t m = shape[0];
    const size_t n = shape[1];
    const size_t k = shape[2];
    float *a = nn_floats(m * k);
    float *b = nn_floats(k * n);
    float *c = nn_floats(m * n);
    if (a == NULL || b == NULL || c == NULL) {
        nn_floats_free(a);
        nn_floats_free(b);
        nn_floats_free(c);
        return fail("out of memory", NULL);
    }
    for (size_t i = 0; i < m * k; i++)
        a[i] = (float)(i % 17) - 8.0f;
    for (size_t i = 0; i < k * n; i++)
        b[i] = (float)(i % 13) - 6.0f;
    nn_matmul(m, n, k, a, b, c);
    double wall = read_clock(CLOCK_MONOTONIC);
    double cpu = read_clock(CLOCK_PROCESS_CPUTIME_ID);
    double products = 0.0;
    while (read_clock(CLOCK_MONOTONIC) - wall < options->secs || products < 1.0) {
        for (int i = 0; i < 8; i++)
            nn_matmul(m, n, k, a, b, c);
        products += 8.0;
    }
    wall = read_clock(CLOCK_MONOTONIC) - wall;
    cpu = read_clock(CLOCK_PROCESS_CPUTIME_ID) - cpu;
    double flops = 2e-9 * products * (double)m * (double)n * (double)k;
    printf("{\"kind\": \"gemm\", \"shape\": \"%s\", \"gflops\": %.4g, \"cpu_gflops\": %.4g, "
           "\"kernel\": \"%s\"}\n",
           options->shape, flops / wall, flops / cpu, nn_blas_kernel());
    nn_floats_free(a);
    nn_floats_free(b);
    nn_floats_free(c);
    return 0;
}

static bool take_option(struct options *options, const char *name, const char *value)
{
    const struct {
        const char *name;
        const char **text;
        long *number;
    } known[] = {{"--model", &options->model, NULL},
                 {"--opt", &options->opt, NULL},
                 {"--data", &options->data, NULL},
                 {"--shape", &options->shape, NULL},
                 {"--batch", NULL, &options->batch},
                 {"--leaf", NULL, &options->leaf},
                 {"--threads", NULL, &options->threads},
                 {"--procs", NULL, NULL},
                 {"--rank", NULL, NULL},
                 {"--addr", NULL, NULL}};

    if (strcmp(name, "--secs") == 0) {
        options->secs = value == NULL ? options->secs : strtod(value, NULL);
        return true;
    }
    for (size_t i = 0; i < sizeof known / sizeof known[0]; i++) {
        if (strcmp(name, known[i].name) != 0)
            continue;
        if (known[i].text != NULL && value != NULL)
            *known[i].text = value;
        if (known[i].number != NULL && value != NULL)
            *known[i].number = strtol(value, NULL, 10);
        return true;
    }
    return false;
}

/* An option without a value keeps its default.  Those of other benches (--procs, --rank, --addr)
 * are passed over. */
static bool parse(struct options *options, int argc, char **argv)
{
    if (argc < 2)
        return false;
    options->task = argv[1];
    for (int i = 2; i < argc; i++) {
        const char *name = argv[i], *value = i + 1 < argc ? argv[i + 1] : "--";
        const bool has_value = strncmp(value, "--", 2) != 0;

        if (strncmp(name, "--", 2) != 0 || !take_option(options, name, has_value ? value : NULL))
            return false;
        i += has_value;
    }
    return options->secs > 0.0;
}

static int run(const struct options *options,
               int (*task)(struct bench *bench, const struct options *options))
{
    static struct bench bench;
    int status = bench_open(&bench, options);

    if (status == 0)
        status = task(&bench, options);
    bench_close(&bench);
    return status;
}

int main(int argc, char **argv)
{
    struct options options = {.model = "mlp512",
                              .opt = "sgd",
                              .data = "/usr/share/datasets/fashion-mnist",
                              .shape = "",
                              .batch = 64,
                              .threads = 1,
                              .secs = 1.0};
    struct nn_error error = {.text = ""};

    if (!parse(&options, argc, argv)) {
        fputs("usage: nn-bench train|infer|gemm [--model M] [--batch N] [--leaf N] [--threads N] "
              "[--opt O] [--secs S] [--data DIR] [--shape MxNxK]\n",
              stderr);
        return EXIT_USAGE;
    }
    if (nn_blas_open(NULL, &error) < 0)
        return fail("blas", &error);
    nn_thread_init();
    if (strcmp(options.task, "gemm") == 0)
        return run_gemm(&options);
    if (strcmp(options.task, "train") == 0)
        return run(&options, run_train);
    if (strcmp(options.task, "infer") == 0)
        return run(&options, run_infer);
    fail("the task must be train, infer or gemm", NULL);
    return EXIT_USAGE;
}
