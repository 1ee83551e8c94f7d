/* SPDX-License-Identifier: MIT */
#include <coordinator/setup/input_checks.h>

#include <cluster/util/text.h>
#include <coordinator/setup/messages.h>
#include <coordinator/setup/output_range.h>

#include <math.h>
#include <string.h>

enum { VALUES_READ_MAX = 1 << 24, IMAGE_CHANNELS_MAX = 4, NOTE_MAX = 448 };

/* Inputs that span less are too small.  With the default scale, those are bytes below 32. */
static const double span_min = 0.125;
/* Standardized values have the deviation 1, but a few outliers can give them any span. */
static const double standardized_span = 2;
/* A setting that multiplies the values by more than this is not what makes them small. */
static const double factor_max = 0.25;
/* Values that span this much need no scaling. */
static const struct range usual_span = {0.5, 10};

/* The range of the training values before data.normalize.  It stops once they span `enough`, and
 * is empty if they cannot be read. */
static struct range measure_values(const struct nn_dataset *data, double enough)
{
    const struct nn_normalize unchanged = {.scale = 1, .deviation = 1};
    const uint64_t count = nn_dataset_count(data);
    const size_t inputs = nn_dataset_inputs(data);
    /* gcc 12 for AArch64 crashes when it vectorizes a minimum of floats in a double. */
    float low = HUGE_VALF, high = -HUGE_VALF;
    float *values = nn_floats(inputs);

    for (uint64_t i = 0; values && i < count && i * inputs < VALUES_READ_MAX; i++) {
        const uint64_t id = nn_order(0, 0, count, i);

        if ((double)high - (double)low >= enough ||
            nn_dataset_gather(data, &unchanged, &id, 1, values, NULL) < 0)
            break;
        for (size_t j = 0; j < inputs; j++) {
            low = fminf(low, values[j]);
            high = fmaxf(high, values[j]);
        }
    }
    nn_floats_free(values);
    return (struct range){(double)low, (double)high};
}

bool input_span_is_small(double span)
{
    return span < span_min;
}

bool input_would_vanish(const struct nn_dataset *samples, double factor)
{
    const double enough = span_min / factor;
    const struct range values = measure_values(samples, enough);

    return values.high - values.low < enough;
}

/* What a first `normalize` layer multiplies its least reduced channel by; 1: there is none. */
static double layer_factor(const struct nn_model *model)
{
    struct nn_node first;
    float deviation = HUGE_VALF;

    nn_model_node(model, 0, &first);
    if (first.layer.kind != NN_NORMALIZE)
        return 1;
    for (uint32_t c = 0; c < first.layer.units; c++)
        deviation = fminf(deviation, first.layer.deviation[c]);
    return 1 / (double)deviation;
}

/* Appends the data.normalize that gives these values a span of about 1, near 0. */
static void append_remedy(char text[NOTE_MAX], struct range values)
{
    const double span = values.high - values.low;
    const bool is_usual = span >= usual_span.low && span <= usual_span.high;
    const double scale = is_usual ? 1 : 1 / span;

    text_append(text, NOTE_MAX, "; set data.normalize to {\"scale\": %.6g", scale);
    if (fabs(values.low) > span)
        text_append(text, NOTE_MAX, ", \"mean\": %.6g", values.low * scale);
    text_append(text, NOTE_MAX, "}");
}

static int refuse_scale(struct setup *setup, struct range values, double factor,
                        bool is_standardized)
{
    const bool is_layer = layer_factor(setup->model) <= factor_max;
    char text[NOTE_MAX] = "the inputs are almost constant, which can prevent learning: ";

    if (is_standardized)
        text_append(text, sizeof text, "the values are already standardized");
    else
        text_append(text, sizeof text, "the values are %.4g to %.4g", values.low, values.high);
    text_append(text, sizeof text, ", and %s by %.4g",
                is_layer ? "data.normalize and normalize (layer 0) together divide them"
                         : "data.normalize divides them",
                1 / factor);
    if (is_layer)
        text_append(text, sizeof text, "; remove that layer from model.layers");
    else
        append_remedy(text, values);
    return setup_refuse(setup, is_layer ? "model.layers" : "data.normalize", text);
}

int input_check_scale(struct setup *setup)
{
    const struct config_data *data = &setup->config.data;
    const bool is_standardized = data->standardize || config_is_robust(&data->encoding);
    /* A federated run leaves the default scale to its nodes, and standardized values take 1. */
    const double scale = setup->normalize.scale > 0 ? setup->normalize.scale : 1;
    const double factor = scale / setup->normalize.deviation * layer_factor(setup->model);
    struct range values = {-standardized_span / 2, standardized_span / 2};

    if (factor > factor_max || (!is_standardized && !setup->train))
        return 0;
    if (!is_standardized)
        values = measure_values(setup->train, span_min / factor);
    const double span = factor * (values.high - values.low);

    return span > 0 && span < span_min ? refuse_scale(setup, values, factor, is_standardized) : 0;
}

/* Whether a window or the augmentation takes the last size of model.input as a width.  A signal of
 * the shape [channels, length, 1] has only windows of width 1. */
static bool uses_width(const struct setup *setup)
{
    const struct nn_shape input = nn_model_shape(setup->model);
    const bool may_be_signal = input.width == 1 && input.channels != input.height;

    for (uint32_t i = 0; i < nn_model_layers(setup->model); i++) {
        struct nn_node node;

        nn_model_node(setup->model, i, &node);
        const enum nn_kind kind = node.layer.kind;
        const bool has_window = kind == NN_CONV || kind == NN_MAX_POOL || kind == NN_AVG_POOL;

        if (has_window && (!may_be_signal || node.layer.kernel[1] > 1))
            return true;
    }
    return setup->config.data.augment.channels > 0 && !may_be_signal;
}

/* A flat model.input takes arrays of any shape as they lie. */
static int check_same_order(struct setup *setup)
{
    const size_t *train, *test;
    char text[NOTE_MAX];

    if (!setup->test || nn_dataset_shape(setup->train, &train) != 3 ||
        nn_dataset_shape(setup->test, &test) != 3 || memcmp(train, test, 3 * sizeof *train) == 0)
        return 0;
    if (nn_dataset_inputs(setup->train) != nn_model_shape(setup->model).channels)
        return 0;
    text_format(text, sizeof text,
                "samples have the shape [%zu, %zu, %zu] in data.train but [%zu, %zu, %zu] "
                "in data.test, so their values are in different orders; give model.input as "
                "[channels, height, width], and the data is transposed to match",
                train[0], train[1], train[2], test[0], test[1], test[2]);
    return setup_refuse(setup, "model.input", text);
}

int input_check_shape(struct setup *setup)
{
    const struct nn_shape input = nn_model_shape(setup->model);
    char text[NOTE_MAX];

    if (input.channels <= IMAGE_CHANNELS_MAX || input.height <= IMAGE_CHANNELS_MAX ||
        input.width > IMAGE_CHANNELS_MAX || !uses_width(setup))
        return check_same_order(setup);
    text_format(text, sizeof text,
                "model.input [%u, %u, %u] means %u channels; for channels-last images "
                "write [%u, %u, %u], and the data is transposed to match; if they are channels, "
                "set data.image.check to false",
                input.channels, input.height, input.width, input.channels, input.width,
                input.channels, input.height);
    return setup->config.data.image.check ? setup_refuse(setup, "model.input", text) : 0;
}
