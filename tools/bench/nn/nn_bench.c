/* SPDX-License-Identifier: MIT */
/*
 * nn-bench: Gradwire's side of tools/bench/nn/run.
 *
 *   nn-bench [--device DEVICE] train CONFIG THREADS
 *   nn-bench [--device DEVICE] tune CONFIG THREADS   trains as a node without --threads does
 *   nn-bench infer CONFIG THREADS VALUES
 *
 * For each number on its input, it takes so many steps or makes so many calls, and answers with a
 * line of JSON.  That has their "seconds", and either the steps' mean "loss", the resulting
 * "weights_xxh3" and the "device" in use, or the first sample's "outputs".  The caller can thus
 * alternate between programs that stay warm.
 *
 * A step is that of a node without peers, with its hash.  The device is the CPU unless one is
 * given. VALUES is a file of float32: the model's tensors in their order, and then train.batch
 * samples, which each call computes.
 */
#include <cluster/proto/training.h>
#include <cluster/threads/thread_pool.h>
#include <cluster/threads/thread_system.h>
#include <cluster/util/numbers.h>
#include <coordinator/job/lifecycle.h>
#include <coordinator/setup/setup.h>
#include <nn/internal/inference.h>
#include <train/replica.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { THREADS_MAX = 256, REQUEST_LEN_MAX = 32 };

static int fail(const char *why)
{
    fprintf(stderr, "nn-bench: %s\n", why);
    return EXIT_OTHER;
}

static double now_s(void)
{
    return 1e-9 * (double)thread_clock_ns();
}

/* Sends the last answer, and returns the next count.  0 ends the program. */
static uint64_t next_request(void)
{
    char line[REQUEST_LEN_MAX];

    fflush(stdout);
    return fgets(line, sizeof line, stdin) ? strtoull(line, NULL, 10) : 0;
}

/* ---------- train ---------- */

struct training {
    const struct setup *setup;
    struct replica *replica;
    uint64_t step;
    uint64_t hash; /* of the weights; a node computes it for every step */
    struct replica_step results[TRAINING_RUN_MAX];
};

/* Adds the step's loss and samples to `total`.  false: memory ran out, or the run diverged. */
static bool take_step(struct training *training, struct leaves_sum *total)
{
    const struct setup *setup = training->setup;
    struct replica *replica = training->replica;
    const struct schedule_step at = schedule_step(&setup->schedule, training->step);
    const struct replica_work work = {
        .step = training->step, .share = {0, at.leaves}, .hash = &training->hash};
    struct vector_range buckets[BUCKETS_MAX];
    const uint32_t buckets_count = replica_buckets(replica, buckets);
    struct leaves_sum sums[TREE_PARTS_MAX] = {0};
    char bad[NN_NAME_MAX];

    for (uint32_t bucket = 0; bucket < buckets_count; bucket++) {
        if (replica_compute(replica, &work, bucket, sums) < 0)
            return false;
    }
    if (!sums[0].finite || !replica_apply(replica, training->step, bad))
        return false;
    training->step++;
    total->loss += sums[0].loss;
    total->samples += sums[0].samples;
    return true;
}

/* As the node does: many steps at a time if the replica is faster so. */
static bool take_steps(struct training *training, uint64_t end, struct leaves_sum *total)
{
    while (training->step < end) {
        const uint32_t most = min32(replica_steps_at_once(training->replica), TRAINING_RUN_MAX);
        const uint32_t count = (uint32_t)min(end - training->step, most);
        const uint32_t taken =
            count > 0 ? replica_train(training->replica, training->step, count, training->results)
                      : 0;

        for (uint32_t i = 0; i < taken; i++) {
            total->loss += training->results[i].loss;
            total->samples +=
                schedule_step(&training->setup->schedule, training->step++).slice.count;
        }
        if ((count == 0 || taken < count) && !take_step(training, total))
            return false;
    }
    return true;
}

static void print_warnings(struct replica *replica)
{
    for (const struct device_notice *notice; (notice = replica_next_notice(replica));)
        if (notice->is_warning)
            fprintf(stderr, "nn-bench: warning: %s\n", notice->text);
}

static int answer_steps(struct training *training)
{
    const uint64_t steps = schedule_steps(&training->setup->schedule);

    for (uint64_t count; (count = next_request()) > 0;) {
        struct leaves_sum total = {0};
        const double start_s = now_s();

        if (count > steps - training->step)
            return fail("the run has fewer steps than were requested; raise train.epochs");
        if (!take_steps(training, training->step + count, &total))
            return fail("a step ran out of memory, or gave values that are not finite");
        const double seconds = now_s() - start_s;
        const struct device_report report = replica_report(training->replica);

        print_warnings(training->replica);
        printf("{\"seconds\": %.9f, \"loss\": %.9g, \"weights_xxh3\": \"%016" PRIx64
               "\", \"device\": \"%s\"}\n",
               seconds, total.loss / (double)total.samples, replica_hash(training->replica),
               report.name[0] ? report.name : "cpu");
    }
    return 0;
}

static int run_train(const struct setup *setup, uint32_t threads, bool tunes,
                     struct device_choice device)
{
    const struct replica_config config = {.leaves = {.model = setup->model,
                                                     .train = setup->train,
                                                     .schedule = setup->schedule,
                                                     .normalize = setup->normalize,
                                                     .augment = setup->config.data.augment,
                                                     .optim = setup->optim,
                                                     .seed = setup->config.train.seed,
                                                     .threads = threads,
                                                     .tunes_threads = tunes},
                                          .update = setup->optim,
                                          .device = device};
    struct training training = {.setup = setup};
    struct nn_error error = {.text = ""};

    if (strcmp(setup->config.train.strategy, "sync") != 0)
        return fail("train.strategy must be sync");
    if (replica_open(&training.replica, &config, &error) < 0)
        return fail(error.text);
    replica_init_weights(training.replica);
    const int code = replica_open_device(training.replica, &error) < 0 ? fail(error.text)
                                                                       : answer_steps(&training);
    replica_free(training.replica);
    return code;
}

/* ---------- infer ---------- */

struct calls {
    const struct nn_model *model;
    size_t batch;
    float *weights;
    float *samples; /* (batch, inputs) */
    float *outputs; /* (batch, outputs) */
    struct thread_pool *pool;
    struct nn_inference *inference;
    struct nn_inference_scratch *scratch;
};

static bool read_values(struct calls *calls, const char *path)
{
    const size_t inputs = calls->batch * nn_model_inputs(calls->model);
    FILE *file = fopen(path, "rb");
    bool is_complete = true;

    if (!file)
        return false;
    for (uint32_t i = 0; is_complete && i < nn_model_tensors(calls->model); i++) {
        const struct nn_tensor tensor = nn_model_tensor(calls->model, i);

        is_complete = fread(calls->weights + tensor.offset, sizeof(float), tensor.count, file) ==
                      tensor.count;
    }
    is_complete = is_complete && fread(calls->samples, sizeof(float), inputs, file) == inputs &&
                  fgetc(file) == EOF;
    fclose(file);
    return is_complete;
}

static uint32_t pool_available(void *pool)
{
    return thread_pool_available(pool);
}

static void pool_run(void *pool, uint32_t parts, nn_part_fn *fn, void *arg)
{
    thread_pool_run(pool, parts, fn, arg);
}

/* The caller closes `calls` after a failure too. */
static int calls_open(struct calls *calls, uint32_t threads, const char *path)
{
    calls->weights = nn_floats(nn_model_parameters(calls->model));
    calls->samples = nn_floats(calls->batch * nn_model_inputs(calls->model));
    calls->outputs = nn_floats(calls->batch * nn_model_outputs(calls->model));
    if (!calls->weights || !calls->samples || !calls->outputs)
        return fail("out of memory");
    if (!read_values(calls, path))
        return fail("VALUES must be a file with the model's tensors and train.batch samples");
    if (thread_pool_open(&calls->pool, threads, nn_thread_init) < 0)
        return fail("cannot start the threads");

    const struct nn_pool_config pool = {
        .threads = threads, .available = pool_available, .run = pool_run, .context = calls->pool};
    if (nn_inference_open(&calls->inference, calls->model, calls->weights) < 0 ||
        nn_inference_scratch_open(&calls->scratch, calls->model, threads > 1 ? &pool : NULL) < 0)
        return fail("out of memory");
    return 0;
}

static void calls_close(struct calls *calls)
{
    nn_inference_scratch_free(calls->scratch);
    nn_inference_free(calls->inference);
    thread_pool_free(calls->pool);
    nn_floats_free(calls->outputs);
    nn_floats_free(calls->samples);
    nn_floats_free(calls->weights);
}

static void answer_calls(const struct calls *calls)
{
    for (uint64_t count; (count = next_request()) > 0;) {
        const double start_s = now_s();

        for (uint64_t i = 0; i < count; i++)
            nn_inference_run(calls->inference, calls->scratch, calls->samples, calls->batch,
                             calls->outputs);
        printf("{\"seconds\": %.9f, \"outputs\": [", now_s() - start_s);
        for (size_t i = 0; i < nn_model_outputs(calls->model); i++)
            printf("%s%.9g", i > 0 ? ", " : "", (double)calls->outputs[i]);
        puts("]}");
    }
}

static int run_infer(const struct setup *setup, uint32_t threads, const char *path)
{
    struct calls calls = {.model = setup->model, .batch = setup->config.train.batch};
    const int code = calls_open(&calls, threads, path);

    if (code == 0)
        answer_calls(&calls);
    calls_close(&calls);
    return code;
}

int main(int argc, char **argv)
{
    static struct setup setup;
    const bool has_device = argc > 2 && strcmp(argv[1], "--device") == 0;
    struct device_choice device = {.kind = DEVICE_CPU};
    struct nn_error error;

    if (has_device) {
        if (device_choice_parse(&device, argv[2], &error) < 0) {
            fail(error.text);
            return EXIT_USAGE;
        }
        argc -= 2;
        argv += 2;
    }
    const bool tunes = argc == 4 && strcmp(argv[1], "tune") == 0;
    const bool trains = tunes || (argc == 4 && strcmp(argv[1], "train") == 0);
    const bool infers = !has_device && argc == 5 && strcmp(argv[1], "infer") == 0;
    const long threads = trains || infers ? strtol(argv[3], NULL, 10) : 0;

    if (threads < 1 || threads > THREADS_MAX) {
        fputs("usage: nn-bench [--device DEVICE] train|tune CONFIG THREADS, or "
              "infer CONFIG THREADS VALUES\n",
              stderr);
        return EXIT_USAGE;
    }
    int code = trains ? setup_open(&setup, argv[2], NULL, 0, NULL, false)
                      : setup_model(&setup, argv[2], NULL, 0, NULL);
    if (code != 0)
        fail(setup.why);
    else if (trains)
        code = run_train(&setup, (uint32_t)threads, tunes, device);
    else
        code = run_infer(&setup, (uint32_t)threads, argv[4]);
    setup_close(&setup);
    return code;
}
