/* SPDX-License-Identifier: MIT */
/* `predict`: applies a trained run to unlabelled data and writes one row per sample. */
#include <coordinator/cmd/command.h>

#include <cluster/util/text.h>
#include <coordinator/inference/dataset_outputs.h>
#include <coordinator/inference/prediction.h>
#include <coordinator/inference/prediction_array.h>
#include <coordinator/setup/datasets.h>
#include <coordinator/store/csv_writer.h>
#include <coordinator/train/coord.h>
#include <train/table_converter.h>

#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

enum output_format { OUTPUT_UNKNOWN, OUTPUT_CSV, OUTPUT_NPY, OUTPUT_PARQUET, OUTPUT_ARROW };

struct all_outputs {
    float *values; /* (samples, width) */
    size_t width;
};

static bool keep_outputs(void *context, uint64_t first, size_t count, const float *outputs)
{
    const struct all_outputs *all = context;

    memcpy(all->values + first * all->width, outputs, count * all->width * sizeof *outputs);
    return true;
}

static int lack_memory(struct nn_error *error)
{
    text_format(error->text, sizeof error->text, "not enough memory to predict");
    return EXIT_OTHER;
}

/* path NULL: standard output. */
static enum output_format format_of(const char *path)
{
    static const struct {
        const char *suffix;
        enum output_format format;
    } formats[] = {{".csv", OUTPUT_CSV},     {".txt", OUTPUT_CSV},
                   {".npy", OUTPUT_NPY},     {".parquet", OUTPUT_PARQUET},
                   {".arrow", OUTPUT_ARROW}, {".feather", OUTPUT_ARROW}};
    const char *suffix = path ? strrchr(path, '.') : NULL;

    if (!suffix || strchr(suffix, '/'))
        return OUTPUT_CSV;
    for (size_t i = 0; i < sizeof formats / sizeof *formats; i++) {
        if (strcasecmp(suffix, formats[i].suffix) == 0)
            return formats[i].format;
    }
    return OUTPUT_UNKNOWN;
}

static bool needs_python(const char *path)
{
    return format_of(path) == OUTPUT_PARQUET || format_of(path) == OUTPUT_ARROW;
}

static bool convert(struct nn_converted *out, const char *path, const char *text, size_t len,
                    struct nn_error *error)
{
    const enum nn_converted_format format =
        format_of(path) == OUTPUT_PARQUET ? NN_PARQUET : NN_ARROW;

    *out = (struct nn_converted){.len = 0};
    if (table_converter_export(out, format, text, len) == NN_OK)
        return true;
    text_format(error->text, sizeof error->text, "-o %.100s: %s", path, out->problem);
    return false;
}

static bool check_output(const char *path, struct nn_error *error)
{
    struct nn_converted nothing;

    if (format_of(path) == OUTPUT_UNKNOWN) {
        text_format(error->text, sizeof error->text,
                    "-o %.300s: predict does not write this format (allowed: .csv, .npy, .parquet, "
                    ".feather, .arrow)",
                    path);
        return false;
    }
    return !needs_python(path) || convert(&nothing, path, "", 0, error);
}

/* It frees the writer. */
static int write_converted(struct csv_writer *csv, const char *path, struct nn_error *error)
{
    char *text = csv_writer_take(csv);
    struct nn_converted file;

    if (!text)
        return lack_memory(error);
    const bool ok = convert(&file, path, text, csv->len, error);
    free(text);
    if (!ok)
        return EXIT_OTHER;
    void *bytes = mmap(NULL, file.len, PROT_READ, MAP_PRIVATE, file.fd, 0);
    if (bytes == MAP_FAILED)
        return lack_memory(error);
    const int err = nn_file_write(path, bytes, file.len, error);
    munmap(bytes, file.len);
    return err < 0 ? EXIT_OTHER : EXIT_DONE;
}

static int write_table(const struct setup *setup, const float *outputs, float *scores,
                       const char *path, struct nn_error *error)
{
    const size_t width = nn_model_outputs(setup->model);
    struct csv_writer csv;

    if (csv_writer_open(&csv, error) < 0)
        return EXIT_OTHER;
    csv.keeps_formulas = needs_python(path);
    prediction_write_header(&csv, setup, nn_dataset_file(setup->test, 0) != NULL);
    for (uint64_t id = 0; id < nn_dataset_count(setup->test); id++)
        prediction_write_row(&csv, setup, outputs + id * width, scores,
                             nn_dataset_file(setup->test, id));
    if (needs_python(path))
        return write_converted(&csv, path, error);
    return csv_writer_close(&csv, path, error) < 0 ? EXIT_OTHER : EXIT_DONE;
}

static int predict_as_table(const struct args *args, const struct setup *setup,
                            struct prediction_device *device, struct nn_error *error)
{
    const size_t width = nn_model_outputs(setup->model);
    struct all_outputs all = {nn_floats(nn_dataset_count(setup->test) * width), width};
    float *scores = nn_floats(prediction_width(setup));
    int code = all.values && scores
                   ? dataset_outputs(setup, device, args->threads, error, keep_outputs, &all)
                   : lack_memory(error);

    if (code == EXIT_DONE)
        code = write_table(setup, all.values, scores, args->out, error);
    nn_floats_free(scores);
    nn_floats_free(all.values);
    return code;
}

static int predict_as_array(const struct args *args, const struct setup *setup,
                            struct prediction_device *device, struct nn_error *error)
{
    struct prediction_array array;

    if (prediction_array_open(&array, setup, args->out, error) < 0)
        return EXIT_OTHER;
    const int code =
        dataset_outputs(setup, device, args->threads, error, prediction_array_write, &array);

    return prediction_array_close(&array, code == EXIT_DONE, error) < 0 ? EXIT_OTHER : code;
}

static int predict_with(const struct args *args, const struct setup *setup, const float *weights,
                        struct nn_error *error)
{
    const bool is_array = format_of(args->out) == OUTPUT_NPY;
    struct prediction_device device;
    char warning[PREDICTION_WARNING_MAX];

    args_note_opening(args);
    prediction_device_init(&device, args->device, setup->model, weights);
    int code = prediction_device_require(&device, error);

    if (code == EXIT_DONE)
        code = is_array ? predict_as_array(args, setup, &device, error)
                        : predict_as_table(args, setup, &device, error);
    if (prediction_device_take_warning(&device, warning))
        fprintf(stderr, "warning: %s\n", warning);
    prediction_device_fini(&device);
    return code;
}

static int predict(const struct args *args, const struct setup *setup, struct nn_error *error)
{
    const char *input =
        args->out ? datasets_replaced_by(setup, args->out, args->first, args->second) : NULL;
    const uint64_t total = nn_dataset_count(setup->test);
    int code = EXIT_USAGE;

    if (input) {
        text_format(error->text, sizeof error->text,
                    "-o %s: would replace %s (allowed: a different file)", args->out, input);
        return EXIT_USAGE;
    }
    float *weights = nn_floats(nn_model_parameters(setup->model));

    if (!weights)
        return lack_memory(error);
    if (nn_safetensors_read(args->first, setup->model, weights, error) == 0) {
        datasets_print_notes(&setup->notes, false);
        if (error->text[0])
            fprintf(stderr, "warning: %s\n", error->text);
        code = predict_with(args, setup, weights, error);
    }
    nn_floats_free(weights);
    if (code == EXIT_DONE && args->out)
        printf("wrote %" PRIu64 " prediction%s to %s\n", total, total == 1 ? "" : "s", args->out);
    return code;
}

static int run(struct args *args, char why[COMMAND_WHY_MAX])
{
    const char *sets[ARGS_SETS_MAX + 1] = {"data.test_limit=0"}; /* every row gets a prediction */
    struct nn_error error = {.key = ""};
    char config[PATH_MAX];
    struct setup setup;

    if (command_find_weights(args, why) != 0 || command_find_config(args, config, why) != 0)
        return EXIT_USAGE;
    if (!check_output(args->out, &error)) {
        text_format(why, COMMAND_WHY_MAX, "%s", error.text);
        return EXIT_USAGE;
    }
    if (args_check_device(args, why, COMMAND_WHY_MAX) != 0)
        return EXIT_NOT_STARTED;
    memcpy(sets + 1, args->sets, sizeof args->sets);
    int code = setup_test(&setup, config, sets, args->sets_count + 1, args->first, args->second);
    const char *message = code == 0 ? error.text : setup.why;
    if (code == 0)
        code = predict(args, &setup, &error);
    text_format(why, SETUP_WHY_MAX, "%s", message);
    table_converter_release();
    setup_close(&setup);
    return code;
}

const struct command predict_command = {
    .name = "predict",
    .summary = "  predict DIR DATA     apply a trained run to new data\n",
    .operands = {2, 2, "DIR and DATA"},
    .shared = "--set --threads --device -o",
    .help = "predict options:\n"
            "  -o OUT.csv           output file (default: standard output)\n"
            "  -o OUT.npy           the same columns as float32, with a class as its index\n"
            "  -o OUT.parquet       the same columns as Parquet; or OUT.feather or OUT.arrow\n",
    .run = run,
};
