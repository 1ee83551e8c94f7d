/* SPDX-License-Identifier: MIT */
#include <train/backends/device.h>

#include <cluster/threads/thread_system.h>
#include <cluster/util/numbers.h>
#include <cluster/util/text.h>
#include <nn/internal/device.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum {
    /* A halt or a Ctrl-C waits for the series in progress, and each series ends with a fetch. */
    SERIES_NS = 250 * NS_PER_MS,
    SERIES_LEAVES_MAX = 1 << 16, /* limits the memory for results */
    TIMED_STEPS = 4,
    SLOW_STEP_NS = 50 * NS_PER_MS /* one such step is enough to time */
};

struct device_backend {
    struct backend backend;
    struct device_backend_config config;
    struct chosen_device chosen;
    struct nn_executor *executor;
    struct device_report report;
    size_t parameters;
    uint32_t vectors; /* of the optimizer */

    /* The copy on the device. */
    uint64_t last_id; /* that a tag has been given */
    enum { COPY_NONE, COPY_WEIGHTS, COPY_ALL } copy;

    float *arriving;       /* (1 + vectors, parameters), until the fetch is complete */
    struct nn_step *steps; /* (steps_max) */
    uint32_t steps_max;
    uint32_t pieces_max;
    struct nn_result *results; /* (steps_max, pieces_max) */
    uint64_t step_ns;          /* in the last series */

    /* The gradient at hand. */
    struct span parts[TREE_PARTS_MAX];
    size_t parts_count;
};

/* ---------- copies ---------- */

static bool is_copy_of(const struct device_backend *device, const struct copy_tag *tag)
{
    return device->copy != COPY_NONE && tag && tag->id == device->last_id;
}

static int store_weights(struct device_backend *device, const float *weights, struct copy_tag *tag)
{
    if (is_copy_of(device, tag))
        return 0;
    device->copy = COPY_WEIGHTS;
    device->last_id++;
    if (tag)
        tag->id = device->last_id;
    return nn_executor_store(device->executor, NN_WEIGHTS, weights);
}

static enum nn_vector state_vector(uint32_t idx)
{
    return idx == 0 ? NN_FIRST_STATE : NN_SECOND_STATE;
}

static int store_all(struct device_backend *device, const struct series *series)
{
    int err = store_weights(device, series->weights, series->tag);

    if (device->copy == COPY_ALL)
        return err;
    for (uint32_t i = 0; err == 0 && i < device->vectors; i++)
        err = nn_executor_store(device->executor, state_vector(i),
                                series->state + i * device->parameters);
    device->copy = COPY_ALL;
    return err;
}

static int fetch_all(struct device_backend *device)
{
    int err = nn_executor_fetch(device->executor, NN_WEIGHTS, device->arriving);

    for (uint32_t i = 0; err == 0 && i < device->vectors; i++)
        err = nn_executor_fetch(device->executor, state_vector(i),
                                device->arriving + (1 + i) * device->parameters);
    return err;
}

/* ---------- gradients and evaluation ---------- */

static bool are_finite(const struct nn_result *results, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (!results[i].finite)
            return false;
    return true;
}

/* A device finishes all buckets at once. */
static int begin(struct backend *backend, const struct leaves_work *work, float *const *grads)
{
    struct device_backend *device = (struct device_backend *)backend;
    const struct schedule *schedule = &device->config.leaves.schedule;
    int err = store_weights(device, work->weights, work->tag);

    assert(work->batch.count <= schedule_gradient_max(schedule));
    device->parts_count =
        tree_parts(schedule_pieces(schedule, work->batch), work->span, device->parts);
    for (size_t i = 0; err == 0 && i < device->parts_count; i++) {
        const struct slice samples = leaves_slice(schedule, work->batch, device->parts[i]);
        const struct nn_share share = {.step = work->step,
                                       .epoch = work->epoch,
                                       .position = samples.position,
                                       .count = samples.count,
                                       .is_synthetic = work->synthetic};

        err = nn_executor_gradient(device->executor, &share, grads[i],
                                   device->results + device->parts[i].first);
    }
    if (err < 0 || work->synthetic)
        return err;
    return are_finite(device->results + work->span.first, work->span.count) ? 0 : BACKEND_DECLINED;
}

static void advance(struct backend *backend, size_t first, struct leaves_sum *sums)
{
    const struct device_backend *device = (struct device_backend *)backend;

    for (size_t i = 0; first == 0 && i < device->parts_count; i++)
        sums[i] = leaves_sum_results(device->results, device->parts[i]);
}

static int evaluate(struct backend *backend, const struct test_work *work)
{
    struct device_backend *device = (struct device_backend *)backend;
    const struct leaves_config *config = &device->config.leaves;
    const struct slice samples = test_work_slice(config, work);
    float *outputs =
        work->outputs ? work->outputs + samples.position * nn_model_outputs(config->model) : NULL;
    int err = store_weights(device, work->weights, work->tag);

    if (err == 0)
        err = nn_executor_evaluate(device->executor, samples.position, samples.count, work->results,
                                   outputs);
    if (err < 0)
        return err;
    return are_finite(work->results, work->span.count) ? 0 : BACKEND_DECLINED;
}

/* ---------- series ---------- */

static void describe_steps(struct device_backend *device, const struct series *series)
{
    for (uint32_t i = 0; i < series->count; i++) {
        struct series_step *step = &series->steps[i];

        assert(step->optim.kind == device->config.leaves.optim.kind);
        device->steps[i] =
            (struct nn_step){.share = {.step = step->step,
                                       .epoch = step->epoch,
                                       .position = step->batch.position,
                                       .count = step->batch.count},
                             .optim = step->optim,
                             .number = step->number,
                             .results = device->results + (size_t)i * device->pieces_max,
                             .hash = series->wants_hashes ? &step->hash : NULL};
    }
}

/* Takes the first `count` of the described steps, and times them. */
static int run_steps(struct device_backend *device, size_t count, size_t *finite)
{
    assert(count > 0);
    const uint64_t started_ns = thread_clock_ns();
    const int err = nn_executor_train(device->executor, device->steps, count, finite);

    device->step_ns = (thread_clock_ns() - started_ns) / count + 1;
    if (err < 0 || *finite < count)
        device->copy = COPY_NONE;
    return err;
}

/* A step that is not finite ruins the copy, so the steps before it are taken a second time. */
static int run_finite_steps(struct device_backend *device, const struct series *series,
                            size_t *finite)
{
    size_t count;
    int err;

    *finite = series->count;
    do {
        count = *finite;
        err = store_all(device, series);
        if (err == 0)
            err = run_steps(device, count, finite);
    } while (err == 0 && *finite > 0 && *finite < count);
    return err == 0 && *finite == 0 ? BACKEND_DECLINED : err;
}

static int train(struct backend *backend, const struct series *series, uint32_t *taken)
{
    struct device_backend *device = (struct device_backend *)backend;
    const size_t vector_len = device->parameters * sizeof(float);
    size_t finite;

    assert(series->count > 0);
    assert(series->count <= device->steps_max);
    describe_steps(device, series);
    int status = run_finite_steps(device, series, &finite);

    if (status == 0)
        status = fetch_all(device);
    if (status != 0)
        return status;
    memcpy(series->weights, device->arriving, vector_len);
    if (device->vectors > 0)
        memcpy(series->state, device->arriving + device->parameters, device->vectors * vector_len);
    for (size_t i = 0; i < finite; i++) {
        struct series_step *step = &series->steps[i];
        const struct span all = {0, schedule_pieces(&device->config.leaves.schedule, step->batch)};

        step->sum = leaves_sum_results(device->steps[i].results, all);
    }
    *taken = (uint32_t)finite;
    return 0;
}

/* ---------- measuring: `arriving` is still zeros, and serves as weights and state ---------- */

/* The first of two runs loads the kernels. */
static int time_gradient(struct device_backend *device, uint32_t leaves, float *grad, uint64_t *ns)
{
    const struct schedule *schedule = &device->config.leaves.schedule;
    const struct leaves_work work = {.weights = device->arriving,
                                     .batch = {0, schedule_gradient_max(schedule)},
                                     .span = {0, leaves},
                                     .synthetic = true};
    int err = begin(&device->backend, &work, &grad);
    const uint64_t started_ns = thread_clock_ns();

    if (err == 0)
        err = begin(&device->backend, &work, &grad);
    *ns = thread_clock_ns() - started_ns;
    return err;
}

static int measure_gradients(struct device_backend *device)
{
    struct device_costs *costs = &device->report.costs;
    const uint32_t leaves = device->pieces_max;
    float *grad = nn_floats(device->parameters);
    uint64_t one_ns = 0;
    int err = grad ? time_gradient(device, 1, grad, &one_ns) : NN_ENOMEM;
    uint64_t all_ns = one_ns;

    if (err == 0 && leaves > 1)
        err = time_gradient(device, leaves, grad, &all_ns);
    nn_floats_free(grad);
    if (all_ns > one_ns)
        costs->leaf_ns = min((all_ns - one_ns) / (leaves - 1), all_ns / leaves);
    costs->fixed_ns = all_ns - leaves * costs->leaf_ns;
    return err;
}

static int measure_series(struct device_backend *device)
{
    const struct leaves_config *config = &device->config.leaves;
    const struct device_costs *costs = &device->report.costs;
    const bool is_slow = costs->fixed_ns + device->pieces_max * costs->leaf_ns > SLOW_STEP_NS;
    struct series_step steps[TIMED_STEPS];
    const struct series series = {.weights = device->arriving,
                                  .state = device->arriving + device->parameters,
                                  .steps = steps,
                                  .count = min32(is_slow ? 1 : TIMED_STEPS, device->steps_max),
                                  .wants_hashes = config->schedule.workers == 0};
    const uint64_t started_ns = thread_clock_ns();
    size_t finite;
    int err = store_all(device, &series);

    if (err == 0)
        err = fetch_all(device);
    device->report.costs.series_ns = thread_clock_ns() - started_ns;
    for (uint32_t i = 0; i < series.count; i++)
        steps[i] = (struct series_step){.batch = {0, schedule_gradient_max(&config->schedule)},
                                        .optim = config->optim,
                                        .number = 1};
    describe_steps(device, &series);
    for (uint32_t i = 0; i < series.count; i++)
        device->steps[i].share.is_synthetic = true;
    if (err == 0)
        err = run_steps(device, series.count, &finite); /* records the program */
    if (err == 0)
        err = store_all(device, &series);
    if (err == 0)
        err = run_steps(device, series.count, &finite);
    device->report.costs.step_ns = device->step_ns;
    return err;
}

/* ---------- opening and closing ---------- */

static void close_device(struct backend *backend)
{
    struct device_backend *device = (struct device_backend *)backend;

    nn_executor_free(device->executor);
    chosen_device_close(&device->chosen);
    nn_floats_free(device->arriving);
    free(device->steps);
    free(device->results);
    free(device);
}

static int open_executor(struct device_backend *device, struct nn_error *error)
{
    const struct leaves_config *leaves = &device->config.leaves;
    const struct body_augment *augment = &leaves->augment;
    const struct nn_executor_config config = {
        .model = leaves->model,
        .train = leaves->train,
        .test = leaves->test,
        .normalize = leaves->normalize,
        .augment = {.seed = leaves->seed,
                    .channels = augment->channels,
                    .height = augment->height,
                    .width = augment->width,
                    .shift = augment->shift,
                    .flip = augment->flip},
        .seed = leaves->seed,
        .epoch_samples = leaves->schedule.samples,
        .leaf = leaves->schedule.leaf,
        .batch_max = device->config.trains ? schedule_gradient_max(&leaves->schedule) : 0,
        .test_leaf = SCHEDULE_EVAL_LEAF,
        .vectors = device->vectors};

    return nn_executor_open(&device->executor, device->chosen.device, &config, error);
}

static int take_memory(struct device_backend *device)
{
    device->pieces_max = schedule_pieces_max(&device->config.leaves.schedule);
    device->steps_max =
        (uint32_t)min(ceil_div(SERIES_LEAVES_MAX, device->pieces_max), DEVICE_SERIES_MAX);
    device->arriving = nn_floats((1 + device->vectors) * device->parameters);
    device->steps = calloc(device->steps_max, sizeof *device->steps);
    device->results =
        calloc((size_t)device->steps_max * device->pieces_max, sizeof *device->results);
    return device->arriving && device->steps && device->results ? 0 : NN_ENOMEM;
}

static int prove(struct device_backend *device)
{
    return nn_executor_prove(device->executor,
                             device->config.trains ? &device->config.leaves.optim : NULL);
}

static int preload(struct device_backend *device)
{
    return nn_executor_preload(device->executor);
}

static int prepare(struct device_backend *device, const atomic_bool *cancelled,
                   struct nn_error *error)
{
    static int (*const stages[])(struct device_backend *) = {prove, take_memory, measure_gradients,
                                                             measure_series, preload};
    const size_t count = device->config.trains ? sizeof stages / sizeof *stages : 1;
    int err = open_executor(device, error);

    if (err < 0)
        return err;
    for (size_t i = 0; err == 0 && i < count; i++)
        err = cancelled && *cancelled ? NN_EDEVICE : stages[i](device);
    if (err < 0)
        *error = *nn_executor_error(device->executor);
    if (err == NN_ENOMEM && !error->text[0])
        text_format(error->text, sizeof error->text, "not enough memory for copies of the state");
    return err;
}

struct opening {
    const struct device_backend_config *config;
    const atomic_bool *cancelled;
    struct device_backend *device;
};

static int open_on(void *user, const struct chosen_device *chosen, struct nn_error *error)
{
    static const struct backend_type type = {.begin = begin,
                                             .advance = advance,
                                             .train = train,
                                             .evaluate = evaluate,
                                             .close = close_device};
    struct opening *opening = user;
    const struct device_backend_config *config = opening->config;
    struct device_backend *device = malloc(sizeof *device);

    *error = (struct nn_error){.text = "not enough memory"};
    if (!device)
        return NN_ENOMEM;
    *device = (struct device_backend){
        .backend.type = &type,
        .config = *config,
        .chosen = *chosen,
        .parameters = nn_model_parameters(config->leaves.model),
        .vectors = config->trains ? nn_optim_vectors(&config->leaves.optim) : 0};
    memcpy(device->report.name, chosen->name, sizeof device->report.name);
    const int err = prepare(device, opening->cancelled, error);

    if (err < 0) {
        device->chosen.device = NULL;
        close_device(&device->backend);
        return err;
    }
    const struct nn_device_report opened = nn_device_report(device->chosen.device);

    device->report.memory_len = opened.memory_len;
    device->report.used_len = opened.used_len;
    opening->device = device;
    return 0;
}

int device_backend_open(struct device_backend **out, struct chosen_device *chosen,
                        const struct device_backend_config *config, const atomic_bool *cancelled,
                        struct nn_error *error)
{
    struct opening opening = {config, cancelled, .device = NULL};
    const int err = chosen_device_prove(chosen, open_on, &opening, cancelled, error);

    if (err == 0)
        *out = opening.device;
    return err;
}

void device_backend_give_up(struct device_backend *device)
{
    nn_executor_free(device->executor);
    device->executor = NULL;
    chosen_device_give_up(&device->chosen);
}

const struct device_report *device_backend_report(const struct device_backend *device)
{
    return &device->report;
}

const char *device_backend_error(const struct device_backend *device)
{
    return nn_executor_error(device->executor)->text;
}

uint32_t device_backend_series_max(const struct device_backend *device)
{
    assert(device->config.trains);
    return (uint32_t)min(ceil_div(SERIES_NS, device->step_ns), device->steps_max);
}
