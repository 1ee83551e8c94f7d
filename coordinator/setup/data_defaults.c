/* SPDX-License-Identifier: MIT */
#include <coordinator/setup/data_defaults.h>

#include <cluster/util/text.h>
#include <nn/internal/schema_settings.h>
#include <train/input_scale.h>
#include <train/loading.h>
#include <train/output_range.h>

#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { SAMPLES_READ = 1024, VALUES_READ_MAX = 1 << 20, SCALES_APART = 100 };

/* Inputs and targets whose root mean square is above this are too large for the usual rates. */
static const double size_max = 10;
/* Targets whose root mean square is below this drown in the model's first outputs. */
static const double target_size_min = 0.1;

static const char *const backgrounds[] = {"white", "gray", "black"}; /* enum nn_background */

static void take_table_reading(struct config *config, const struct config_data *stored)
{
    struct config_data *data = &config->data;

    if (config->open.words)
        memcpy(data->encoding.words, stored->encoding.words, sizeof data->encoding.words);
    if (config->open.csv_check)
        data->csv.check = stored->csv.check;
    if (config->open.layout)
        memcpy(data->csv.layout, stored->csv.layout, sizeof data->csv.layout);
    if (config->open.errors_missing)
        data->csv.errors_missing = stored->csv.errors_missing;
}

/* A checkpoint has no preprocessing, but the run directory above it has the settings. */
static bool follow_run(struct config *config, const char *weights)
{
    const char *slash = strrchr(weights, '/');
    const int folder_len = slash ? (int)(slash + 1 - weights) : 0;
    const bool drop_last = config->train.drop_last;
    char path[2 * CONFIG_PATH_MAX], log[2 * CONFIG_PATH_MAX], why[CONFIG_WHY_MAX];
    struct config stored;

    text_format(path, sizeof path, "%.*s../config.json", folder_len, weights);
    text_format(log, sizeof log, "%.*s../run.jsonl", folder_len, weights);
    if (access(log, F_OK) < 0 || config_read(&stored, path, NULL, 0, NULL, why) < 0)
        return false;
    take_table_reading(config, &stored.data);
    config_take_open(config, &stored);
    config->train.drop_last = drop_last;
    config_free(&stored);
    return true;
}

void data_defaults_follow_weights(struct config *config, const char *weights,
                                  const struct nn_schema *saved)
{
    const struct config_open open = config->open;
    struct config_data *data = &config->data;

    if (saved || !follow_run(config, weights)) {
        /* Imported weights take the values as they are. */
        const struct nn_schema_settings settings =
            saved ? nn_schema_settings(saved) : (struct nn_schema_settings){.is_robust = false};

        if (open.standardize)
            data->standardize = settings.standardizes;
        if (open.encoding && !settings.is_robust)
            text_format(data->encoding.kind, sizeof data->encoding.kind, "basic");
        if (open.levels) {
            data->image.black = settings.pixels.black;
            data->image.white = settings.pixels.white;
        }
        if (open.background)
            text_format(data->image.background, CONFIG_NAME_MAX, "%s",
                        backgrounds[settings.pixels.background]);
    }
    config->open =
        (struct config_open){.drop_last = open.drop_last, .warmup = open.warmup, .topk = open.topk};
}

void data_defaults_follow_model(struct config *config, const struct nn_model *model)
{
    struct output_ranges ranges;
    struct nn_node first;

    nn_model_node(model, 0, &first);
    output_ranges_init(&ranges, model);
    const bool bounds_targets =
        config_has_targets(&config->data.train) && output_ranges_are_bounded(&ranges);

    if (first.layer.kind == NN_NORMALIZE && config->open.encoding)
        text_format(config->data.encoding.kind, sizeof config->data.encoding.kind, "basic");
    if (config->open.standardize && (first.layer.kind == NN_NORMALIZE || bounds_targets))
        config->data.standardize = config->open.standardize = false;
}

__attribute__((format(printf, 2, 3))) static void note(struct nn_notes *notes, const char *format,
                                                       ...)
{
    va_list args;

    if (notes->count == NN_NOTES_MAX)
        return;
    va_start(args, format);
    vsnprintf(notes->lines[notes->count++].text, sizeof notes->lines[0].text, format, args);
    va_end(args);
}

int data_defaults_choose_pixels(struct config *config, const struct nn_source *source,
                                const struct nn_data_options *options, struct nn_notes *notes,
                                struct nn_error *error)
{
    struct config_image *image = &config->data.image;
    struct nn_pixels pixels;

    if (source->format != NN_FOLDER || !(config->open.levels || config->open.background))
        return 0;
    if (nn_images_choose_pixels(&pixels, source, options, error) < 0)
        return -1;
    if (config->open.levels && pixels.white > pixels.black) {
        config->open.levels = false;
        image->black = pixels.black;
        image->white = pixels.white;
        note(notes, "values of more than 8 bits are scaled so that %g is black and %g is white",
             pixels.black, pixels.white);
    }
    if (config->open.background && pixels.background != NN_BACKGROUND_WHITE) {
        config->open.background = false;
        text_format(image->background, CONFIG_NAME_MAX, "%s", backgrounds[pixels.background]);
        note(notes, "transparent images get a %s background, because some would vanish on white",
             image->background);
    }
    return 0;
}

/* The smallest and largest root mean square of the inputs, or of the targets, that are not always
 * 0.  The range is empty if there is none, or no memory. */
static struct range measure_sizes(const struct nn_dataset *data, bool of_targets)
{
    const struct nn_normalize unchanged = {.scale = 1, .deviation = 1};
    const size_t width = of_targets ? nn_dataset_targets(data) : nn_dataset_inputs(data);
    const uint64_t count = nn_dataset_count(data);
    struct range sizes = {HUGE_VAL, 0};
    double *squares = calloc(width, sizeof *squares);
    float *values = nn_floats(width);
    uint64_t done = 0;

    for (;
         squares && values && done < count && done < SAMPLES_READ && done * width < VALUES_READ_MAX;
         done++) {
        const uint64_t id = nn_order(0, 0, count, done);

        if (of_targets)
            nn_dataset_gather_targets(data, &id, 1, values);
        else if (nn_dataset_gather(data, &unchanged, &id, 1, values, NULL) < 0)
            break;
        for (size_t i = 0; i < width; i++)
            squares[i] += (double)values[i] * (double)values[i];
    }
    for (size_t i = 0; done > 0 && i < width; i++) {
        const double size = sqrt(squares[i] / (double)done);

        if (size > 0)
            sizes = (struct range){fmin(sizes.low, size), fmax(sizes.high, size)};
    }
    free(squares);
    nn_floats_free(values);
    return sizes;
}

bool data_defaults_need_standardizing(const struct nn_dataset *samples,
                                      const struct nn_model *model)
{
    const enum nn_element element = nn_dataset_element(samples);
    const struct range none = {HUGE_VAL, 0};
    const struct range inputs = element == NN_U8 ? none : measure_sizes(samples, false);
    const struct range targets =
        nn_dataset_targets(samples) > 0 ? measure_sizes(samples, true) : none;
    const struct nn_value_sizes sizes = {
        .input_min = inputs.low,
        .input_max = inputs.high,
        .target_min = targets.low,
        .target_max = targets.high,
        .span = input_would_vanish(samples, loading_scale(0, element)) ? 0 : HUGE_VAL,
        .has_bytes = element == NN_U8};

    return data_defaults_sizes_need_standardizing(&sizes, model);
}

bool data_defaults_sizes_need_standardizing(const struct nn_value_sizes *sizes,
                                            const struct nn_model *model)
{
    const bool has_odd_targets =
        sizes->target_max > size_max || sizes->target_min < target_size_min;
    const bool has_columns = nn_model_shape(model).height == 1; /* pixels share one scale */
    const bool has_uneven_inputs =
        has_columns && sizes->input_max > 1 && sizes->input_max > SCALES_APART * sizes->input_min;

    if (has_odd_targets && nn_model_loss(model) != NN_BCE)
        return true;
    if (input_span_is_small(sizes->span * loading_scale(0, sizes->has_bytes ? NN_U8 : NN_F32)))
        return true;
    return !sizes->has_bytes && (sizes->input_max > size_max || has_uneven_inputs);
}
