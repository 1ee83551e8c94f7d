/* SPDX-License-Identifier: MIT */
#include <coordinator/cmd/predict.h>

#include <cluster/util/text.h>
#include <coordinator/run/datasets.h>
#include <coordinator/store/csv_writer.h>
#include <coordinator/train/coord.h>

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <math.h>
#include <string.h>
#include <unistd.h>

enum { BATCH = 64, NAME_BYTES = 1100 };

enum task {
    TASK_CLASSES,    /* one output per class */
    TASK_BINARY,     /* one output for two classes */
    TASK_MULTILABEL, /* each output is yes or no */
    TASK_REGRESSION
};

static enum task task_of(const struct setup *setup)
{
    const bool bce = nn_model_loss(setup->model) == NN_BCE;

    if (bce && nn_model_outputs(setup->model) == 1)
        return TASK_BINARY;
    if (!config_has_targets(&setup->config.data.train))
        return TASK_CLASSES;
    return bce ? TASK_MULTILABEL : TASK_REGRESSION;
}

static void write_name(struct csv_writer *csv, const char *prefix, const char *name, size_t idx)
{
    char text[NAME_BYTES];

    if (name)
        snprintf(text, sizeof text, "%s%s", prefix, name);
    else
        snprintf(text, sizeof text, "%s%zu", prefix, idx);
    csv_writer_text(csv, text);
}

static void write_header(struct csv_writer *csv, const struct setup *setup)
{
    const enum task task = task_of(setup);
    const enum nn_loss_kind loss = nn_model_loss(setup->model);
    const size_t count = task == TASK_BINARY ? 2 : nn_model_outputs(setup->model);
    const bool classes = task == TASK_CLASSES || task == TASK_BINARY;
    const char *prefix = loss == NN_CROSS_ENTROPY || loss == NN_BCE ? "probability_" : "score_";

    if (classes || count == 1)
        csv_writer_text(csv, "prediction");
    for (size_t i = 0; !classes && count > 1 && i < count; i++)
        write_name(csv, "prediction_", nn_schema_target(setup->schema, i), i);
    for (size_t i = 0; task != TASK_REGRESSION && i < count; i++)
        write_name(csv, prefix, (classes ? nn_schema_class : nn_schema_target)(setup->schema, i),
                   i);
    if (nn_dataset_file(setup->test, 0))
        csv_writer_text(csv, "file");
    csv_writer_end_row(csv);
}

static float sigmoid(float logit)
{
    return (float)(1 / (1 + exp(-(double)logit)));
}

static void write_classes(struct csv_writer *csv, const struct setup *setup, const float *outputs,
                          size_t count)
{
    const enum nn_loss_kind loss = nn_model_loss(setup->model);
    size_t best = 0;
    double sum = 0;

    for (size_t i = 1; i < count; i++)
        best = outputs[i] > outputs[best] ? i : best;
    for (size_t i = 0; i < count; i++)
        sum += exp((double)outputs[i] - (double)outputs[best]);
    write_name(csv, "", nn_schema_class(setup->schema, best), best);
    for (size_t i = 0; i < count; i++) {
        if (loss == NN_CROSS_ENTROPY)
            csv_writer_number(csv, (float)(exp((double)outputs[i] - (double)outputs[best]) / sum));
        else
            csv_writer_number(csv, loss == NN_BCE ? sigmoid(outputs[i]) : outputs[i]);
    }
}

static void write_row(struct csv_writer *csv, const struct setup *setup, const float *outputs,
                      uint64_t id)
{
    const size_t count = nn_model_outputs(setup->model);

    switch (task_of(setup)) {
    case TASK_CLASSES:
        write_classes(csv, setup, outputs, count);
        break;
    case TASK_BINARY:
        write_classes(csv, setup, (float[]){-outputs[0], outputs[0]}, 2);
        break;
    case TASK_MULTILABEL:
        for (size_t i = 0; i < count; i++)
            csv_writer_text(csv, outputs[i] > 0 ? "1" : "0");
        for (size_t i = 0; i < count; i++)
            csv_writer_number(csv, sigmoid(outputs[i]));
        break;
    case TASK_REGRESSION:
        for (size_t i = 0; i < count; i++)
            csv_writer_number(csv, outputs[i]);
        break;
    }
    if (nn_dataset_file(setup->test, id))
        csv_writer_text(csv, nn_dataset_file(setup->test, id));
    csv_writer_end_row(csv);
}

/* outputs: (samples, model outputs), logits or values in the units of the training file. */
static bool infer(const struct setup *setup, const float *weights, float *outputs)
{
    const size_t width = nn_model_outputs(setup->model);
    const uint64_t total = nn_dataset_count(setup->test);
    float *x = nn_floats(BATCH * nn_model_inputs(setup->model));
    struct nn_scratch *scratch = NULL;
    const bool ok = x && nn_scratch_open(&scratch, setup->model, BATCH) == 0;

    for (uint64_t next = 0; ok && next < total;) {
        struct nn_batch batch = {.x = x};
        uint64_t ids[BATCH];

        while (batch.count < BATCH && next < total)
            ids[batch.count++] = next++;
        nn_dataset_gather(setup->test, &setup->normalize, ids, batch.count, x, NULL);
        nn_infer(scratch, weights, &batch);
        const float *y = nn_outputs(scratch); /* (width, batch.count) */
        for (size_t i = 0; i < batch.count; i++, outputs += width) {
            for (size_t k = 0; k < width; k++)
                outputs[k] = y[k * batch.count + i];
            nn_schema_restore(setup->schema, outputs, width);
        }
    }
    nn_scratch_free(scratch);
    nn_floats_free(x);
    return ok;
}

static int write_all(const struct setup *setup, const float *outputs, const char *path,
                     struct nn_error *error)
{
    const size_t width = nn_model_outputs(setup->model);
    const uint64_t total = nn_dataset_count(setup->test);
    struct csv_writer csv;

    for (uint64_t id = 0; id < total; id++) {
        if (nn_all_finite(outputs + id * width, width))
            continue;
        text_format(error->text, sizeof error->text,
                    "the output for row %" PRIu64 " is not finite; check the size of its values",
                    id + 1);
        return EXIT_NUMERIC;
    }
    if (csv_writer_open(&csv, error) < 0)
        return EXIT_OTHER;
    write_header(&csv, setup);
    for (uint64_t id = 0; id < total; id++)
        write_row(&csv, setup, outputs + id * width, id);
    if (csv_writer_close(&csv, path, error) < 0)
        return EXIT_OTHER;
    if (path)
        printf("wrote %" PRIu64 " prediction%s to %s\n", total, total == 1 ? "" : "s", path);
    return EXIT_DONE;
}

static int predict(const struct args *args, const struct setup *setup, struct nn_error *error)
{
    const char *input =
        args->out ? datasets_replaced_by(setup, args->out, args->first, args->second) : NULL;
    float *weights = nn_floats(nn_model_parameters(setup->model));
    float *outputs = nn_floats(nn_dataset_count(setup->test) * nn_model_outputs(setup->model));
    int code = EXIT_USAGE;

    if (input) {
        text_format(error->text, sizeof error->text,
                    "-o %s: would replace %s (allowed: a different file)", args->out, input);
    } else if (!weights || nn_safetensors_read(args->first, setup->model, weights, error) == 0) {
        datasets_print_notes(&setup->notes, false);
        text_format(error->text, sizeof error->text, "not enough memory to predict");
        code = weights && outputs && infer(setup, weights, outputs)
                   ? write_all(setup, outputs, args->out, error)
                   : EXIT_OTHER;
    }
    nn_floats_free(outputs);
    nn_floats_free(weights);
    return code;
}

int predict_run(const struct args *args, char why[SETUP_WHY_MAX])
{
    const char *slash = strrchr(args->first, '/');
    const char *sets[ARGS_SETS_MAX + 1] = {"data.test_limit=0"}; /* every row gets a prediction */
    struct nn_error error = {.key = ""};
    char config[PATH_MAX];
    struct setup setup;

    if (access(args->first, R_OK) < 0) {
        text_format(why, SETUP_WHY_MAX, "%s: %s; expected a run directory", args->first,
                    strerror(errno));
        return EXIT_USAGE;
    }
    memcpy(sets + 1, args->sets, sizeof args->sets);
    text_format(config, sizeof config, "%.*sconfig.json",
                slash ? (int)(slash + 1 - args->first) : 0, args->first);
    const char *suffix = strrchr(args->first, '.');
    if (access(config, F_OK) < 0 && !(suffix && strcmp(suffix, ".safetensors") == 0)) {
        text_format(why, SETUP_WHY_MAX,
                    "%s: not a trained model; expected the run directory that train wrote",
                    args->first);
        return EXIT_USAGE;
    }
    int code = setup_test(&setup, config, sets, args->sets_count + 1, args->first, args->second);
    const char *message = code == 0 ? error.text : setup.why;
    if (code == 0)
        code = predict(args, &setup, &error);
    text_format(why, SETUP_WHY_MAX, "%s", message);
    setup_close(&setup);
    return code;
}
