/* SPDX-License-Identifier: MIT */
/* `init`: reports what a data set holds, and writes a configuration that trains on it. */
#include <coordinator/cmd/command.h>

#include <cluster/util/text.h>
#include <coordinator/cmd/init_arrays.h>
#include <coordinator/cmd/init_columns.h>
#include <coordinator/cmd/init_commands.h>
#include <coordinator/cmd/init_config.h>
#include <coordinator/cmd/init_photos.h>
#include <coordinator/setup/datasets.h>
#include <coordinator/setup/table_parts.h>
#include <coordinator/train/coord.h>
#include <train/input_scale.h>
#include <train/table_converter.h>

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

enum { HELD_OUT_MAX = 200000 };

static struct {
    const char *label, *target; /* NULL: guess */
    const char *from;           /* pretrained weights, or NULL */
} given;

static const struct option init_options[] = {{"--label", .text = &given.label},
                                             {"--target", .text = &given.target},
                                             {"--from", .text = &given.from},
                                             {.name = NULL}};

struct init {
    const struct args *args;
    const char *out;
    struct config config;
    struct init_task task;
    struct init_pretrained pretrained;
    struct nn_data data; /* of the trial load */
    struct nn_notes notes;
    struct nn_error error;
};

static int fail(struct init *init, const char *subject, const char *problem)
{
    text_format(init->error.text, sizeof init->error.text, "%.200s: %s", subject, problem);
    return -1;
}

static bool is_given(const struct init *init, const char *key)
{
    return config_set_of(init->args->sets, init->args->sets_count, key) != NULL;
}

static int check_arguments(struct init *init)
{
    static const char *const keys[] = {
        "data.csv.",          "data.columns.",    "data.image.", "data.train.image_",
        "data.train.arrays=", "data.validation=", "train.seed="};
    const struct args *args = init->args;
    struct stat info;

    for (size_t i = 0; i < args->sets_count; i++) {
        bool allowed = false;

        for (size_t k = 0; k < sizeof keys / sizeof *keys; k++)
            allowed |= strncmp(args->sets[i], keys[k], strlen(keys[k])) == 0;
        if (!allowed) {
            return fail(init, args->sets[i],
                        "not a setting of init (allowed: data.csv.*, data.columns.*, "
                        "data.image.*, data.train.image_*, "
                        "data.train.arrays, data.validation, train.seed)");
        }
    }
    if (stat(init->out, &info) == 0 && info.st_size > 0 && !init_config_is_unedited(init->out))
        return fail(init, init->out,
                    "already exists and is not an unedited result of init; remove it or choose a "
                    "different file with -o");
    return 0;
}

/* ---------- tables ---------- */

static int guess_answer(struct init *init, const struct nn_profile *profile)
{
    struct config_files *train = &init->config.data.train;

    for (size_t i = 0; i < profile->count; i++) {
        const struct nn_column *column = &profile->columns[i];
        const char *name = column->name;

        if (!column->is_answer)
            continue;
        char *key = nn_column_has_classes(column, profile->rows) ? train->label : train->target;
        /* A name would force the first line to be a header, so doubtful ones go by position. */
        if (strlen(name) >= CONFIG_TEXT_MAX || strchr("0123456789-", name[0]) ||
            config_choice("first last", name) >= 0)
            text_format(key, CONFIG_TEXT_MAX, "#%zu", i + 1);
        else
            text_format(key, CONFIG_TEXT_MAX, "%s", name);
        printf("guessed that '%s' is the column to predict; use --label or --target to choose\n",
               name);
        return 0;
    }
    return fail(init, init->args->first,
                "cannot tell which column to predict; use --label or --target");
}

/* Unless a column has that very name, `--label a,b` names several yes/no targets. */
static int open_profile(struct init *init, struct nn_profile *profile, struct nn_source *source,
                        const struct nn_csv *csv)
{
    struct config_files *train = &init->config.data.train;

    if (nn_profile_open(profile, source, csv, &init->error) == 0)
        return 0;
    if (!given.label || !strchr(given.label, ','))
        return -1;
    memcpy(train->target, train->label, sizeof train->target);
    train->label[0] = '\0';
    *source = datasets_source(&init->config.data, false);
    if (nn_profile_open(profile, source, csv, &init->error) < 0)
        return -1;
    if (init_columns_are_labels(profile))
        return 0;
    nn_profile_close(profile);
    return fail(init, "--label",
                "several columns must each hold 0 and 1, or yes and no; use --target for numbers");
}

static int inspect_table(struct init *init, const char *path)
{
    const struct args *args = init->args;
    const char *columns = given.label ? given.label : given.target;
    const struct nn_csv csv = datasets_options(&init->config).csv;
    struct config_data *data = &init->config.data;
    struct nn_profile profile;

    text_format(data->train.table, CONFIG_PATH_MAX, "%s", path);
    if (columns && (!columns[0] || strlen(columns) >= CONFIG_TEXT_MAX))
        return fail(init, given.label ? "--label" : "--target", "expected 1 to 255 bytes");
    if (columns)
        text_format(given.label ? data->train.label : data->train.target, CONFIG_TEXT_MAX, "%s",
                    columns);
    struct nn_source source = datasets_source(data, false);
    if (!columns)
        source.answers = NN_UNLABELLED;
    if (open_profile(init, &profile, &source, &csv) < 0)
        return -1;
    printf("%s: %" PRIu64 " rows, %zu columns\n", args->first, profile.rows, profile.count);
    init_columns_warn_of_format(&source, &csv, &profile);
    int err = columns ? 0 : guess_answer(init, &profile);
    if (!err && !columns)
        init_columns_warn_of_dropped_guess(data, &profile);
    if (!err)
        err = init_columns_choose(args, data, &profile, &init->error);
    init->task.is_table = true;
    init->task.is_multi_label = init_columns_are_labels(&profile);
    nn_profile_close(&profile);
    return err;
}

/* ---------- arrays ---------- */

static int inspect_arrays(struct init *init, const char *path)
{
    return init_arrays_describe(&(struct init_arrays){.name = init->args->first,
                                                      .path = path,
                                                      .label = given.label,
                                                      .target = given.target,
                                                      .data = &init->config.data,
                                                      .error = &init->error});
}

/* ---------- the trial load ---------- */

/* Such as a mask of 0 and 1.  Other bytes get the data.normalize of photos. */
static bool are_faint_pixels(const struct nn_source *source, const struct nn_dataset *samples)
{
    static const double photo_factor = 1 / (UINT8_MAX * 0.25);

    return source->format == NN_ARRAYS && input_would_vanish(samples, photo_factor);
}

/* Loads the data as `train` will, so that any error shows now. */
static int measure(struct init *init)
{
    struct config_data *config = &init->config.data;
    const struct nn_source source = datasets_source(config, false),
                           test = datasets_source(config, true);
    struct init_task *task = &init->task;
    struct nn_data *data = &init->data, tested = {.samples = NULL};
    int err = 0;

    if (!test.path[0] && config->validation <= 0) {
        config->validation = 0.2;
        if (is_given(init, "data.validation")) {
            fprintf(stderr,
                    "warning: data.validation is 0, but early stopping needs held-out samples; "
                    "%g is used; to train on all samples, pass --set data.validation=0 "
                    "--set 'train.stop={}' to train\n",
                    config->validation);
        }
    }
    struct nn_data_options options = datasets_options(&init->config);
    options.input = task->input;
    options.is_trial = true;
    if (nn_data_fit(data, &source, &options, &init->notes, &init->error) < 0)
        return datasets_list_bad_images(&init->config, &init->error);
    task->samples = nn_dataset_count(data->samples);
    if (init_arrays_choose_input(&task->input, &source, data->samples, &init->error) < 0)
        return -1;
    task->outputs = source.answers == NN_TARGETS ? nn_dataset_targets(data->samples)
                                                 : nn_schema_classes(data->schema);
    config->standardize = nn_dataset_element(data->samples) != NN_U8 ||
                          source.answers == NN_TARGETS || task->input.height == 1 ||
                          are_faint_pixels(&source, data->samples);
    options.input = task->input;
    options.outputs = task->outputs;
    if (source.answers == NN_LABELS && task->outputs < 2)
        err = fail(init, init->args->first,
                   "every sample has the same label; expected at least two classes");
    else if (test.path[0])
        err = nn_data_load(&tested, data->schema, &test, &options, &init->notes, &init->error);
    else if (nn_dataset_count(data->held_out) > HELD_OUT_MAX && !is_given(init, "data.validation"))
        config->validation *= HELD_OUT_MAX / (double)nn_dataset_count(data->held_out);
    nn_data_free(&tested);
    return err;
}

static int take_pretrained(struct init *init)
{
    if (datasets_source(&init->config.data, false).format != NN_FOLDER)
        return fail(init, init->args->first,
                    "--from needs image files, such as a folder per class");
    if (init_pretrained_open(&init->pretrained, given.from, &init->error) < 0)
        return -1;
    printf("%s: ResNet-%u; its layers are frozen, and a new last layer is trained\n", given.from,
           init_pretrained_depth(&init->pretrained));
    init->task.pretrained = &init->pretrained;
    init->task.input = (struct nn_shape){3, PRETRAINED_SIDE, PRETRAINED_SIDE};
    return 0;
}

static int inspect(struct init *init)
{
    const enum nn_format format = nn_data_format(init->args->first);
    char path[PATH_MAX];

    if (!realpath(init->args->first, path))
        return fail(init, init->args->first, strerror(errno));
    if (strlen(path) + sizeof "/validation" > CONFIG_PATH_MAX)
        return fail(init, init->args->first, strerror(ENAMETOOLONG));
    const struct init_photos photos = {init->args,    path,         given.label, given.target,
                                       &init->config, &init->notes, &init->error};
    const int err = init_photos_accepts(&photos)
                        ? init_photos_describe(&photos)
                        : (format == NN_TABLE ? inspect_table : inspect_arrays)(init, path);
    return err || (given.from && take_pretrained(init) < 0) ? -1 : measure(init);
}

static void report(const struct init *init)
{
    const struct init_task *task = &init->task;

    for (size_t i = 0; i < init->notes.count; i++) {
        const char *text = init->notes.lines[i].text;

        /* The configuration turns standardization on, so the advice to do so no longer applies. */
        if (!strstr(text, "data.standardize"))
            fprintf(strstr(text, "warning: ") == text ? stderr : stdout, "%s\n", text);
    }
    printf("%s: input ", task->is_multi_label ? "multi-label classification"
                         : config_has_targets(&init->config.data.train) ? "regression"
                                                                        : "classification");
    init_config_print_input(stdout, task->input);
    printf(", %u output%s, %" PRIu64 " training samples\n", task->outputs,
           task->outputs == 1 ? "" : "s", task->samples);
    init_commands_print(init->args->program, init->out, &init->data);
}

/* The loader's remedies name keys of the configuration, two of which are options of `init`. */
static void explain_failure(const struct init *init, char why[COMMAND_WHY_MAX])
{
    static const char prefix[] = "data.train.";
    const char *text = init->error.text;
    const char *label = strstr(text, "data.train.label");
    const char *key = label ? label : strstr(text, "data.train.target");

    if (table_parts_explain(init->args->first, why))
        return;
    if (key && init->task.is_table)
        text_format(why, COMMAND_WHY_MAX, "%.*s--%s", (int)(key - text), text,
                    key + strlen(prefix));
    else
        text_format(why, COMMAND_WHY_MAX, "%s", text);
}

static int run(struct args *args, char why[COMMAND_WHY_MAX])
{
    struct init init = {.args = args, .out = args->out ? args->out : "run.json"};
    int code = EXIT_DONE;

    if (given.label && given.target)
        return command_misused("--label and --target", " cannot be used together", why);
    if (config_read_sets(&init.config, args->sets, args->sets_count, why) < 0)
        return EXIT_USAGE;
    if (check_arguments(&init) < 0 || inspect(&init) < 0)
        code = EXIT_USAGE;
    else if (init_config_write(init.out, &init.config, &init.task, &init.error) < 0)
        code = EXIT_OTHER;
    else
        report(&init);
    if (code != EXIT_DONE)
        explain_failure(&init, why);
    table_converter_release();
    nn_data_free(&init.data);
    config_free(&init.config);
    return code;
}

const struct command init_command = {
    .name = "init",
    .summary = "  init DATA            inspect a table, NumPy file or image folder and write a\n"
               "                       configuration for it\n",
    .operands = {1, 1, "DATA"},
    .shared = "--set -o",
    .options = init_options,
    .help = "init options:\n"
            "  --label COLUMN       column of classes: a name, first, last or '#3'; or several\n"
            "                       yes/no columns, separated by commas.  For a .npy file: the\n"
            "                       .npy file of the labels\n"
            "  --target COLUMNS     columns of numbers to predict, separated by commas.  For a\n"
            "                       .npy file: the .npy file of the targets\n"
            "  --from WEIGHTS       for images: fine-tune this torchvision or timm ResNet\n"
            "                       (.safetensors)\n"
            "  -o RUN.json          output file (default run.json)\n",
    .run = run,
};
