/* SPDX-License-Identifier: MIT */
/* `predict`: applies a trained run to unlabelled data and writes one CSV row per sample. */
#include <coordinator/cmd/command.h>

#include <cluster/util/text.h>
#include <coordinator/inference/dataset_outputs.h>
#include <coordinator/inference/prediction.h>
#include <coordinator/setup/datasets.h>
#include <coordinator/store/csv_writer.h>
#include <coordinator/train/coord.h>

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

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
    float *scores = nn_floats(prediction_width(setup));
    if (!scores || csv_writer_open(&csv, error) < 0) {
        nn_floats_free(scores);
        return EXIT_OTHER;
    }
    prediction_write_header(&csv, setup, nn_dataset_file(setup->test, 0) != NULL);
    for (uint64_t id = 0; id < total; id++)
        prediction_write_row(&csv, setup, outputs + id * width, scores,
                             nn_dataset_file(setup->test, id));
    nn_floats_free(scores);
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
        code = weights && outputs && dataset_outputs(setup, weights, args->threads, outputs)
                   ? write_all(setup, outputs, args->out, error)
                   : EXIT_OTHER;
    }
    nn_floats_free(outputs);
    nn_floats_free(weights);
    return code;
}

static int run(struct args *args, char why[COMMAND_WHY_MAX])
{
    const char *sets[ARGS_SETS_MAX + 1] = {"data.test_limit=0"}; /* every row gets a prediction */
    struct nn_error error = {.key = ""};
    char config[PATH_MAX];
    struct setup setup;

    if (command_find_weights(args, why) != 0)
        return EXIT_USAGE;
    if (access(args->first, R_OK) < 0) {
        text_format(why, SETUP_WHY_MAX, "%s: %s; expected a run directory", args->first,
                    strerror(errno));
        return EXIT_USAGE;
    }
    memcpy(sets + 1, args->sets, sizeof args->sets);
    const char *slash = strrchr(args->first, '/');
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

const struct command predict_command = {
    .name = "predict",
    .summary = "  predict DIR DATA     apply a trained run to new data and write CSV\n",
    .operands = {2, 2, "DIR and DATA"},
    .shared = "--set --threads -o",
    .help = "predict options:\n"
            "  -o OUT.csv           output file (default: standard output)\n",
    .run = run,
};
