/* SPDX-License-Identifier: MIT */
#include <python/native/predict.h>

#include <cluster/util/cpu_group.h>
#include <cluster/util/numbers.h>
#include <cluster/util/text.h>
#include <coordinator/inference/dataset_outputs.h>
#include <coordinator/inference/prediction.h>
#include <python/native/memory.h>
#include <python/native/model.h>
#include <python/native/stack.h>
#include <python/native/threads.h>

#include <math.h>
#include <stdlib.h>
#include <string.h>

/* Of one thread in one call, which is about a tenth of a second. */
static const double call_cost_max = 0x1p33;
static const double device_call_cost_max = 0x1p38; /* of a card */

struct loading {
    struct compute_model *model;
    const char *config, *weights;
};

static int load(void *context, char report[COMPUTE_REPORT_MAX])
{
    const struct loading *loading = context;
    struct compute_model *model = loading->model;
    const struct setup *setup = &model->loaded.setup;
    struct nn_error error = {.key = ""};

    if (loaded_model_read_config(&model->loaded, loading->config, &error) < 0)
        return compute_fail(EXIT_USAGE, error.text, report);
    if (!loading->weights)
        return EXIT_DONE;
    if (loaded_model_read_weights(&model->loaded, loading->weights, compute_memory(), &error) < 0)
        return compute_fail(EXIT_USAGE, error.text, report);
    if (prediction_has_classes(setup) && prediction_width(setup) > PREDICTION_CLASSES_MAX)
        return compute_fail(EXIT_USAGE, "float32 cannot number so many classes", report);
    compute_machine(true); /* the weights leave less for the budget */
    return compute_report_notes(&setup->notes, report);
}

int gradwire_compute_model_open(struct compute_model **out, const char *config, const char *weights,
                                struct compute_model_shape *shape, char report[COMPUTE_REPORT_MAX])
{
    struct compute_model *model = calloc(1, sizeof *model);

    if (model)
        model->c_locale = newlocale(LC_ALL_MASK, "C", (locale_t)0);
    if (!model || !model->c_locale) {
        free(model);
        return compute_fail(EXIT_OTHER, "not enough memory to load the model", report);
    }
    const struct setup *setup = &model->loaded.setup;
    const int code =
        compute_as_command(model, load, &(struct loading){model, config, weights}, report);

    if (code != EXIT_DONE || !weights) {
        gradwire_compute_model_free(model);
        return code;
    }
    const bool is_regression = prediction_task(setup) == PREDICT_REGRESSION;

    *shape = (struct compute_model_shape){
        .counts = {[COMPUTE_ANSWERS] = prediction_answer_count(setup),
                   [COMPUTE_SCORES] = is_regression ? 0 : prediction_width(setup),
                   [COMPUTE_OUTPUTS] = nn_model_outputs(setup->model)},
        .has_classes = prediction_has_classes(setup)};
    *out = model;
    return EXIT_DONE;
}

void gradwire_compute_model_free(struct compute_model *model)
{
    loaded_model_close(&model->loaded);
    freelocale(model->c_locale);
    free(model);
}

int gradwire_compute_device_new(struct prediction_device **out, const struct compute_model *model,
                                const char *choice, char report[COMPUTE_REPORT_MAX])
{
    struct device_choice parsed;
    struct nn_error error;

    if (device_choice_parse(&parsed, choice, &error) < 0) {
        text_format(report, COMPUTE_REPORT_MAX, "--device: %s", error.text);
        return EXIT_USAGE;
    }
    struct prediction_device *device = malloc(sizeof *device);

    if (!device)
        return compute_fail(EXIT_OTHER, "not enough memory to predict", report);
    prediction_device_init(device, parsed, model->loaded.setup.model,
                           model->loaded.packed->weights);
    *out = device;
    return EXIT_DONE;
}

void gradwire_compute_device_free(struct prediction_device *device)
{
    prediction_device_fini(device);
    free(device);
}

static int require_device(void *device, char report[COMPUTE_REPORT_MAX])
{
    struct nn_error error;
    const int code = prediction_device_require(device, &error);

    return code == EXIT_DONE ? EXIT_DONE : compute_fail(code, error.text, report);
}

bool gradwire_compute_device_is_ready(const struct prediction_device *device)
{
    return prediction_device_is_ready(device);
}

int gradwire_compute_device_require(struct prediction_device *device,
                                    const struct compute_model *model,
                                    char report[COMPUTE_REPORT_MAX])
{
    return compute_as_command(model, require_device, device, report);
}

struct parsing {
    struct nn_data *out;
    const struct setup *setup;
    const struct compute_input *input;
};

static int parse(void *context, char report[COMPUTE_REPORT_MAX])
{
    const struct parsing *parsing = context;
    const struct setup *setup = parsing->setup;
    const struct compute_input *input = parsing->input;
    const struct nn_contents contents = {.format = input->elements ? NN_ARRAYS : NN_TABLE,
                                         .name = input->name,
                                         .bytes = input->head,
                                         .len = input->head_len,
                                         .checks_pixel_order = true,
                                         .elements = input->elements,
                                         .elements_len = input->elements_len,
                                         .numbers = input->elements ? NULL : &input->numbers,
                                         .is_read_by_rows = true};
    struct nn_data_options options = loaded_model_options(setup);
    struct nn_notes notes;
    struct nn_error error;

    options.accepts_unusable |= !input->checks_values;
    options.csv.separator = ',';
    options.csv.decimal = '.';
    options.csv.encoding = "UTF-8";
    notes.count = 0;
    const int err = nn_data_parse(parsing->out, setup->schema, &contents, &options, &notes, &error);

    if (err < 0)
        return compute_fail(err == NN_ENOMEM ? EXIT_OTHER : EXIT_USAGE, error.text, report);
    return compute_report_notes(&notes, report);
}

int gradwire_compute_samples_open(struct compute_samples *samples,
                                  const struct compute_model *model,
                                  const struct compute_input *input,
                                  char report[COMPUTE_REPORT_MAX])
{
    struct nn_data data = {.samples = NULL};
    struct parsing parsing = {&data, &model->loaded.setup, input};
    const int code = compute_as_command(model, parse, &parsing, report);

    return code == EXIT_DONE ? compute_take_samples(samples, model, data.samples, report) : code;
}

void gradwire_compute_samples_close(struct compute_samples *samples)
{
    nn_dataset_free(samples->data);
    samples->data = NULL;
}

struct results {
    const struct setup *setup;
    float *values; /* (samples, values of that kind) */
    enum compute_result kind;
};

static bool keep_results(void *context, uint64_t first, size_t count, const float *outputs)
{
    const struct results *results = context;
    const struct setup *setup = results->setup;
    const size_t output_count = nn_model_outputs(setup->model);
    const bool are_scores = results->kind == COMPUTE_SCORES;
    const size_t width = are_scores ? prediction_width(setup) : prediction_answer_count(setup);

    if (results->kind == COMPUTE_OUTPUTS) {
        memcpy(results->values + first * output_count, outputs,
               count * output_count * sizeof *outputs);
        return true;
    }
    for (size_t i = 0; i < count; i++) {
        float *row = results->values + (first + i) * width;

        if (are_scores)
            prediction_scores(setup, outputs + i * output_count, row);
        else
            prediction_answers(setup, outputs + i * output_count, row);
    }
    return true;
}

struct fitting {
    const struct dataset_pass *pass;
    const struct machine_limits *machine;
    uint32_t threads;
};

static void *fit_threads(void *arg)
{
    struct fitting *fitting = arg;

    fitting->threads = dataset_pass_fit(fitting->pass, fitting->machine, 0, compute_memory());
    return NULL;
}

static uint32_t count_threads(const struct dataset_pass *pass, uint32_t limit)
{
    if (inference_threads_max(&pass->block) == 1)
        return 1;
    struct machine_limits machine = compute_machine(false);
    const bool is_long =
        pass->first == 0 && block_cost(&pass->block) > call_cost_max * machine.cpus;
    const bool needs_workspace =
        !pass->device && !model_memory_has_idle(compute_memory(), pass->model);

    if (is_long || needs_workspace)
        machine = compute_machine(true);
    if (limit > 0)
        machine.cpu_share = machine.cpu_share > 0 ? min32(machine.cpu_share, limit) : limit;
    struct fitting fitting = {.pass = pass, .machine = &machine};

    return compute_with_stack(fit_threads, &fitting) ? fitting.threads : 1;
}

struct choosing {
    struct dataset_pass *pass;
    struct prediction_device *device;
    uint32_t threads;
};

/* It cannot fail, so `report` gets no text. */
static int choose_device(void *context, char report[COMPUTE_REPORT_MAX])
{
    const struct choosing *choosing = context;

    if (prediction_device_takes(choosing->device, &choosing->pass->block, choosing->threads))
        choosing->pass->device = choosing->device;
    report[0] = '\0';
    return EXIT_DONE;
}

/* How many of a block's samples one call takes.  The weights are read once for a whole batch. */
static uint64_t samples_of_call(const struct dataset_pass *pass, uint32_t threads)
{
    struct block block = pass->block;
    const uint64_t left = block.m;

    block.m = INFERENCE_BATCH;
    const double each = ceil(call_cost_max * INFERENCE_BATCH / block_cost(&block));
    const double on_device = pass->device ? each * device_call_cost_max / call_cost_max : 0;

    return (uint64_t)fmin((double)left, fmax(threads * each, on_device));
}

struct predicting {
    struct dataset_pass *pass;
    struct layer_threads *helpers; /* may be NULL */
};

static int run_pass(void *context, char report[COMPUTE_REPORT_MAX])
{
    const struct predicting *predicting = context;
    struct nn_error error;
    const int code = dataset_pass_run(predicting->pass, predicting->helpers, &error);

    return code == EXIT_DONE ? EXIT_DONE : compute_fail(code, error.text, report);
}

int gradwire_compute_predict(struct compute_model *model, struct compute_samples *samples,
                             float *out, enum compute_result kind, char report[COMPUTE_REPORT_MAX])
{
    struct results results = {.setup = &model->loaded.setup, .kind = kind};
    struct dataset_pass pass = {.setup = &model->loaded.setup,
                                .model = model->loaded.inference,
                                .data = samples->data,
                                .first = samples->done,
                                .block = model->loaded.block,
                                .is_raw = kind == COMPUTE_OUTPUTS,
                                .receive = keep_results,
                                .context = &results};

    if (samples->renew_guard)
        samples->renew_guard();
    results.values = out;
    pass.block.m = samples->count - samples->done;
    uint32_t fitting = count_threads(&pass, samples->thread_limit);
    struct cpu_group group = {.is_joined = false};
    const bool may_take = prediction_device_may_take(samples->device, &pass.block, fitting);

    if (may_take && !samples->may_wait_for_card) {
        samples->may_wait_for_card = true;
        report[0] = '\0';
        return EXIT_DONE;
    }
    if (may_take) /* a failure leaves the work to the CPU */
        compute_as_command(model, choose_device,
                           &(struct choosing){&pass, samples->device, fitting}, report);
    if (pass.device)
        fitting = count_threads(&pass, samples->thread_limit); /* for larger batches */
    if (fitting > 1 && samples->thread_limit == 0 && block_cost(&pass.block) > call_cost_max)
        cpu_group_join_number(&group, samples->cpu_group);
    const uint32_t threads = cpu_group_allows(&group, fitting);

    cpu_group_use(&group, threads);
    /* New threads inherit the floating-point mode, so this comes before `run_step`. */
    struct layer_threads helpers = {.pool = compute_threads_take(threads, false),
                                    .pool_size = threads,
                                    .count = threads,
                                    .keeps_denormals = true};
    struct predicting predicting = {&pass, helpers.pool ? &helpers : NULL};

    pass.block.m = samples_of_call(&pass, helpers.pool ? threads : 1);
    const int code = compute_as_command(model, run_pass, &predicting, report);

    compute_threads_return(helpers.pool);
    cpu_group_use(&group, 0); /* a forked child may still have the descriptor */
    cpu_group_leave(&group);
    samples->done += pass.block.m;
    if (code == EXIT_DONE)
        prediction_device_take_warning(samples->device, report); /* or "" */
    return code;
}
