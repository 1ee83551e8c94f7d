/* SPDX-License-Identifier: MIT */
/* `predict`: applies a trained run to unlabelled data and writes one row per sample. */
#include <coordinator/cmd/command.h>

#include <cluster/util/text.h>
#include <coordinator/inference/dataset_outputs.h>
#include <coordinator/inference/prediction.h>
#include <coordinator/inference/prediction_array.h>
#include <coordinator/matmul/output_file.h>
#include <coordinator/setup/datasets.h>
#include <coordinator/store/csv_writer.h>
#include <coordinator/train/coord.h>

#include <inttypes.h>
#include <limits.h>
#include <string.h>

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

static int write_csv(const struct setup *setup, const float *outputs, float *scores,
                     const char *path, struct nn_error *error)
{
    const size_t width = nn_model_outputs(setup->model);
    struct csv_writer csv;

    if (csv_writer_open(&csv, error) < 0)
        return EXIT_OTHER;
    prediction_write_header(&csv, setup, nn_dataset_file(setup->test, 0) != NULL);
    for (uint64_t id = 0; id < nn_dataset_count(setup->test); id++)
        prediction_write_row(&csv, setup, outputs + id * width, scores,
                             nn_dataset_file(setup->test, id));
    return csv_writer_close(&csv, path, error) < 0 ? EXIT_OTHER : EXIT_DONE;
}

static int lack_memory(struct nn_error *error)
{
    text_format(error->text, sizeof error->text, "not enough memory to predict");
    return EXIT_OTHER;
}

static int predict_as_csv(const struct args *args, const struct setup *setup, const float *weights,
                          struct nn_error *error)
{
    const size_t width = nn_model_outputs(setup->model);
    struct all_outputs all = {nn_floats(nn_dataset_count(setup->test) * width), width};
    float *scores = nn_floats(prediction_width(setup));
    int code = all.values && scores
                   ? dataset_outputs(setup, weights, args->threads, error, keep_outputs, &all)
                   : lack_memory(error);

    if (code == EXIT_DONE)
        code = write_csv(setup, all.values, scores, args->out, error);
    nn_floats_free(scores);
    nn_floats_free(all.values);
    return code;
}

static int predict_as_array(const struct args *args, const struct setup *setup,
                            const float *weights, struct nn_error *error)
{
    struct prediction_array array;

    if (prediction_array_open(&array, setup, args->out, error) < 0)
        return EXIT_OTHER;
    const int code =
        dataset_outputs(setup, weights, args->threads, error, prediction_array_write, &array);

    return prediction_array_close(&array, code == EXIT_DONE, error) < 0 ? EXIT_OTHER : code;
}

/* Scripts may rely on CSV under any name, so a name that promises otherwise is not refused. */
static void warn_of_misleading_name(const char *path)
{
    static const char *const suffixes[] = {".parquet", ".npz",   ".arrow", ".feather", ".xlsx",
                                           ".json",    ".jsonl", ".tsv",   ".gz",      ".zip"};

    for (size_t i = 0; i < sizeof suffixes / sizeof *suffixes; i++)
        if (output_file_has_suffix(path, suffixes[i]))
            fprintf(stderr, "warning: -o %s: this file will hold CSV (formats: .csv, .npy)\n",
                    path);
}

static int predict(const struct args *args, const struct setup *setup, struct nn_error *error)
{
    const char *input =
        args->out ? datasets_replaced_by(setup, args->out, args->first, args->second) : NULL;
    const uint64_t total = nn_dataset_count(setup->test);
    const bool is_array = args->out && output_file_has_suffix(args->out, ".npy");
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
        if (args->out)
            warn_of_misleading_name(args->out);
        code = is_array ? predict_as_array(args, setup, weights, error)
                        : predict_as_csv(args, setup, weights, error);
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
    memcpy(sets + 1, args->sets, sizeof args->sets);
    int code = setup_test(&setup, config, sets, args->sets_count + 1, args->first, args->second);
    const char *message = code == 0 ? error.text : setup.why;
    if (code == 0)
        code = predict(args, &setup, &error);
    text_format(why, SETUP_WHY_MAX, "%s", message);
    setup_close(&setup);
    return code;
}

const struct command predict_command = {
    .name = "predict",
    .summary = "  predict DIR DATA     apply a trained run to new data\n",
    .operands = {2, 2, "DIR and DATA"},
    .shared = "--set --threads -o",
    .help = "predict options:\n"
            "  -o OUT.csv           output file (default: standard output)\n"
            "  -o OUT.npy           the same columns as float32, with a class as its index\n",
    .run = run,
};
