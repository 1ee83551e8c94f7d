/* SPDX-License-Identifier: MIT */
#include <node/job.h>

#include <cluster/util/memory.h>
#include <cluster/util/text.h>

#include <assert.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Values of the leaves that all threads learn from at once: a coordinator's wish is not to take the
 * memory of this machine. */
enum { LEAVES_FLOATS_MAX = 1 << 28 };

void engine_close(struct engine *engine)
{
    leaves_free(engine->leaves);
    nn_model_free(engine->model);
    memset(engine, 0, sizeof *engine);
}

static_assert((int)BODY_OPTIMIZER_MAX == (int)NN_RMSPROP, "numbers on the wire are those of nn");
static_assert((int)BODY_RATE_MAX == (int)NN_RATE_STEP, "likewise");

/* What the virtual workers of a run that averages step with. */
static struct nn_optim local_optim(const struct body_rounds *rounds,
                                   const struct schedule *schedule)
{
    return (struct nn_optim){.kind = (enum nn_optim_kind)rounds->optimizer,
                             .lr = rounds->lr,
                             .momentum = rounds->momentum,
                             .beta1 = rounds->beta1,
                             .beta2 = rounds->beta2,
                             .epsilon = rounds->epsilon,
                             .weight_decay = rounds->weight_decay,
                             .clip = rounds->clip,
                             .rate = (enum nn_rate)rounds->rate,
                             .rate_factor = rounds->rate_factor,
                             .rate_every = rounds->rate_every,
                             .warmup = rounds->warmup,
                             .steps = schedule_epoch_batches(schedule) * schedule->epochs};
}

static int open_leaves(struct job *job, struct nn_error *error)
{
    const struct body_welcome *welcome = &job->welcome;
    struct engine *engine = job->engine;
    const struct leaves_config config = {
        .model = engine->model,
        .train = engine->train,
        .test = engine->test,
        .schedule = engine->schedule,
        .normalize = {welcome->scale, welcome->mean, welcome->deviation},
        .augment = welcome->augment,
        .optim = local_optim(&welcome->rounds, &engine->schedule),
        .seed = welcome->seed,
        .threads = job->threads,
    };

    return leaves_open(&engine->leaves, &config, error);
}

static int find_data(struct job *job, struct nn_error *error)
{
    uint32_t classes = (uint32_t)nn_model_outputs(job->engine->model);
    const struct body_welcome *welcome = &job->welcome;
    int err = data_find(job->store, &welcome->train, job->data_dir, classes, &job->engine->train,
                        &job->ready.has_train);

    job->ready.has_test = true;
    if (err == 0 && welcome->test.count > 0)
        err = data_find(job->store, &welcome->test, job->data_dir, classes, &job->engine->test,
                        &job->ready.has_test);
    if (err < 0)
        text_format(error->text, sizeof error->text, "not enough memory for the samples");
    return err;
}

static bool augment_fits(const struct body_augment *augment, size_t inputs)
{
    uint64_t pixels = (uint64_t)augment->height * augment->width;

    return augment->channels == 0 ||
           (pixels > 0 && pixels <= inputs && augment->channels * pixels == inputs);
}

static bool answers_fit(const struct nn_model *model, const struct body_set *set)
{
    return set->targets == 0 ||
           (set->targets == nn_model_outputs(model) && nn_model_loss(model) != NN_CROSS_ENTROPY);
}

__attribute__((format(printf, 2, 3))) static int invalid(struct nn_error *error, const char *format,
                                                         ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(error->text, sizeof error->text, format, args);
    va_end(args);
    return NN_EINVAL;
}

static int check_samples(const struct body_welcome *welcome, const struct nn_model *model,
                         struct nn_error *error)
{
    const struct nn_normalize normalize = {welcome->scale, welcome->mean, welcome->deviation};
    const struct body_set *train = &welcome->train, *test = &welcome->test;
    const struct body_augment *augment = &welcome->augment;
    const size_t inputs = nn_model_inputs(model);

    if (!nn_normalize_ok(&normalize))
        return invalid(
            error,
            "data.normalize (scale %g, mean %g, deviation %g) gives values that are not finite",
            welcome->scale, welcome->mean, welcome->deviation);
    if (!answers_fit(model, train))
        return invalid(error,
                       "samples have %u targets; expected labels, or %zu targets with a loss other "
                       "than cross_entropy",
                       train->targets, nn_model_outputs(model));
    const size_t bytes = nn_sample_bytes(inputs, train->element, train->targets);
    if (train->sample_bytes != bytes)
        return invalid(error, "a sample has %u bytes; the model expects %zu", train->sample_bytes,
                       bytes);
    if (test->count > 0 && (test->sample_bytes != bytes || test->element != train->element ||
                            test->targets != train->targets))
        return invalid(error,
                       "test samples (%u bytes, %u targets) must have the size and element type of "
                       "training samples (%zu bytes, %u targets)",
                       test->sample_bytes, test->targets, bytes, train->targets);
    if (!augment_fits(augment, inputs))
        return invalid(error, "data.augment expects %u x %u x %u images; a sample has %zu values",
                       augment->channels, augment->height, augment->width, inputs);
    return 0;
}

/* What the coordinator says must fit together before anything relies on it. */
static int check(const struct job *job, struct nn_error *error)
{
    const struct body_welcome *welcome = &job->welcome;
    const struct engine *engine = job->engine;
    const uint64_t floats = (uint64_t)welcome->leaf * nn_model_inputs(engine->model) * job->threads;

    if (welcome->parameters != engine->parameters)
        return invalid(
            error, "the model has %zu parameters on this node but %" PRIu64 " on the coordinator",
            engine->parameters, welcome->parameters);
    if (welcome->train.count == 0)
        return invalid(error, "the training set has no samples");
    if (welcome->eval_leaf != SCHEDULE_EVAL_LEAF)
        return invalid(error, "the evaluation leaf size is %u; expected %d", welcome->eval_leaf,
                       SCHEDULE_EVAL_LEAF);
    const uint64_t leaves[] = {schedule_leaves_max(&engine->schedule),
                               schedule_pieces_max(&engine->schedule),
                               schedule_eval_leaves(welcome->test.count)};
    for (size_t i = 0; i < sizeof leaves / sizeof *leaves; i++)
        if (leaves[i] > TREE_LEAVES_MAX)
            return invalid(error, "a step has %" PRIu64 " leaves; the maximum is %d", leaves[i],
                           TREE_LEAVES_MAX);
    if (welcome->leaf > SCHEDULE_LEAF_MAX)
        return invalid(error, "train.leaf is %u; the maximum is %d", welcome->leaf,
                       SCHEDULE_LEAF_MAX);
    if (floats > LEAVES_FLOATS_MAX)
        return invalid(error,
                       "input buffers need %" PRIu64
                       " bytes; the maximum is 1 GiB (reduce --threads or train.leaf)",
                       floats * sizeof(float));
    return check_samples(welcome, engine->model, error);
}

static uint32_t leaf_max(const struct job *job)
{
    return schedule_leaf_max(&job->engine->schedule, job->welcome.test.count);
}

/* What the run takes here at the least: the weights of two steps, a gradient, and what each thread
 * needs for a leaf. */
static double bytes_of(const struct job *job)
{
    const struct nn_model *model = job->engine->model;
    const double leaf = (double)nn_model_cost(model, leaf_max(job), false).arena_bytes;

    return 3 * sizeof(float) * (double)nn_model_parameters(model) + leaf * job->threads;
}

static int prepare(struct job *job, struct nn_error *error)
{
    const struct body_welcome *welcome = &job->welcome;
    struct engine *engine = job->engine;
    int err;

    nn_thread_init();
    err = nn_model_open(&engine->model, job->model_text, welcome->model_len, error);
    if (err < 0)
        return err;
    engine->parameters = nn_model_parameters(engine->model);
    engine->schedule = (struct schedule){.samples = welcome->train.count,
                                         .batch = welcome->batch,
                                         .leaf = welcome->leaf,
                                         .epochs = welcome->epochs,
                                         .drop_last = welcome->drop_last,
                                         .workers = welcome->rounds.workers,
                                         .sync_every = welcome->rounds.sync_every};
    err = check(job, error);
    if (err == 0 && bytes_of(job) > memory_here())
        err = NN_ENOMEM;
    if (err == 0)
        err = nn_fingerprint(engine->model, welcome->seed, welcome->leaf, &job->ready.fingerprint);
    if (err == 0)
        err = find_data(job, error);
    if (err == 0)
        err = open_leaves(job, error);
    return err;
}

static void run_prepare(struct job *job)
{
    struct nn_error error = {.key = ""};

    job->err = prepare(job, &error);
    if (job->err == 0)
        return;
    if (error.text[0]) {
        text_format(job->why, sizeof job->why, "%s", error.text);
    } else if (job->err == NN_ENOMEM && job->engine->model) {
        text_format(job->why, sizeof job->why,
                    "not enough memory: %zu parameters and leaves of %u samples on %u threads need "
                    "at least %.0f bytes (limit: %.0f)",
                    nn_model_parameters(job->engine->model), leaf_max(job), job->threads,
                    bytes_of(job), memory_here());
    } else {
        text_format(job->why, sizeof job->why, "cannot prepare the run (error %d)", job->err);
    }
    engine_close(job->engine);
}

static void run_gradient(struct job *job)
{
    size_t floats = job->engine->parameters;
    struct leaves_sum sum;
    struct body_trailer trailer;

    leaves_gradient(job->engine->leaves, job->weights, job->step, job->span,
                    (float *)(void *)job->body, &sum);
    trailer = (struct body_trailer){
        .loss = sum.loss, .correct = (uint32_t)sum.correct, .finite = sum.finite};
    body_trailer_encode(&trailer, job->body + floats * sizeof(float));
    job->body_len = body_partial_len(floats);
    job->hash = nn_hash64(job->body, job->body_len);
    job->finite = sum.finite;
    job->bad = sum.bad;
}

static void run_evaluate(struct job *job)
{
    struct nn_result *results = calloc(job->span.count, sizeof *results);

    assert(results); /* a few kilobytes */
    leaves_evaluate(job->engine->leaves, job->weights, job->span, results);
    for (uint32_t i = 0; i < job->span.count; i++) {
        struct body_result result = {.loss = results[i].loss,
                                     .correct = (uint32_t)results[i].correct};

        body_evaluated_put(job->body, i, &result);
    }
    job->body_len = body_evaluated_len(job->span.count);
    job->hash = nn_hash64(job->body, job->body_len);
    free(results);
}

static void run_matrix_prepare(struct job *job)
{
    struct matrix_engine *engine = job->matrix;
    const struct body_product shape = engine->shape;
    struct nn_error error = {.key = ""};
    uint32_t hands = job->threads < shape.depth ? job->threads : shape.depth;

    /* The coordinator's kernel gives identical bits; a CPU that cannot run it uses its own. */
    job->err = nn_blas_open(shape.kernel, &error);
    if (job->err == NN_EINVAL)
        job->err = nn_blas_open(NULL, &error);
    if (job->err < 0) {
        text_format(job->why, sizeof job->why, "%s", error.text);
        return;
    }
    job->err = nn_product_fingerprint(&job->ready.fingerprint);
    if (job->err == 0)
        job->err = matrix_engine_open(engine, hands);
    if (job->err < 0) {
        text_format(
            job->why, sizeof job->why,
            "not enough memory: matrix B (%llu x %llu) and %u blocks of %llu rows need %.0f "
            "bytes",
            (unsigned long long)shape.inner, (unsigned long long)shape.cols, shape.depth,
            (unsigned long long)shape.block_rows, matrix_engine_bytes(&shape));
    }
}

void job_run(struct job *job)
{
    nn_thread_init();
    switch (job->kind) {
    case JOB_PREPARE:
        run_prepare(job);
        break;
    case JOB_GRADIENT:
        run_gradient(job);
        break;
    case JOB_EVALUATE:
        run_evaluate(job);
        break;
    case JOB_MATRIX_PREPARE:
        run_matrix_prepare(job);
        break;
    case JOB_MATRIX_BLOCKS:
        matrix_compute(job->matrix, job->tasks, job->tasks_count);
        break;
    }
}
