/* SPDX-License-Identifier: MIT */
#include <coordinator/setup/input_checks.h>

#include <cluster/util/text.h>
#include <coordinator/setup/messages.h>
#include <train/input_scale.h>

#include <string.h>

enum { IMAGE_CHANNELS_MAX = 4, NOTE_MAX = 448 };

int input_check_normalize(struct setup *setup)
{
    const struct config_data *data = &setup->config.data;
    const bool is_standardized = data->standardize || config_is_robust(&data->encoding);
    const struct nn_dataset *samples = is_standardized ? NULL : setup->train;
    struct nn_error error;

    if (!is_standardized && !samples) /* the sites of a federated run check their own */
        return 0;
    if (input_check_scale(setup->model, &setup->normalize, samples, &error) < 0)
        return setup_refuse(setup, error.key, error.text);
    return 0;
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
