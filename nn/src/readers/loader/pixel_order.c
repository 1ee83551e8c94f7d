/* SPDX-License-Identifier: MIT */
#include "pixel_order.h"

#include <math.h>
#include <string.h>

enum { SIDE_MIN = 8, SAMPLES_MAX = 64, PAIRS_MIN = 2048, PAIRS_WANTED = 8192 };

/* Values count as more alike than others if they differ by less than this share as much. */
static const double alike = 0.8;

static double value_at(const struct nn_dataset *data, size_t idx)
{
    float value;

    if (data->element == NN_U8)
        return data->values[idx];
    memcpy(&value, data->values + idx * sizeof value, sizeof value);
    return (double)value;
}

/* Sums of the differences between a value and later ones of its sample. */
struct differences {
    double right_if_last, below_if_last, below_if_first;
    size_t pairs;
};

static struct differences measure(const struct nn_dataset *data, struct nn_shape shape)
{
    const size_t samples = data->count < SAMPLES_MAX ? (size_t)data->count : SAMPLES_MAX;
    const size_t row_if_last = (size_t)shape.width * shape.channels;
    const size_t starts = data->inputs - row_if_last;
    const size_t pairs_each = starts < PAIRS_WANTED / samples ? starts : PAIRS_WANTED / samples;
    struct differences sums = {.pairs = samples * pairs_each};

    for (size_t i = 0; i < samples; i++) {
        const size_t sample_at = i * ((size_t)data->count / samples) * data->inputs;

        for (size_t k = 0; k < pairs_each; k++) {
            const size_t at = sample_at + (size_t)nn_order(0, i, starts, k);
            const double value = value_at(data, at);

            sums.right_if_last += fabs(value - value_at(data, at + shape.channels));
            sums.below_if_last += fabs(value - value_at(data, at + row_if_last));
            sums.below_if_first += fabs(value - value_at(data, at + shape.width));
        }
    }
    return sums;
}

int nn_pixel_order_check(const struct load *load, const struct nn_dataset *data,
                         bool is_read_as_last)
{
    const struct nn_shape shape = load->options->input;
    const bool is_colour = shape.channels == 3 || shape.channels == 4;
    const bool is_wanted = load->notes || load->options->checks_images;

    if (!is_wanted || (load->contents && !load->contents->checks_pixel_order) || !is_colour ||
        shape.height < SIDE_MIN || shape.width < SIDE_MIN || data->inputs != nn_load_inputs(load))
        return NN_OK;
    const struct differences sums = measure(data, shape);
    const bool looks_last =
        fmax(sums.right_if_last, sums.below_if_last) < alike * sums.below_if_first;
    const bool looks_first =
        sums.below_if_first < alike * fmin(sums.right_if_last, sums.below_if_last);

    if (sums.pairs < PAIRS_MIN)
        return NN_OK;
    if (looks_last && !is_read_as_last) {
        return nn_load_report_spoiled(
            load,
            "the values look like images with their channels last, but are read as "
            "[%u, %u, %u], which scrambles the pixels; save them as an array with "
            "reshape(-1, %u, %u, %u), which is then transposed to match",
            shape.channels, shape.height, shape.width, shape.height, shape.width, shape.channels);
    }
    if (looks_first && is_read_as_last) {
        return nn_load_report_spoiled(
            load,
            "the values look like images with their channels first, but the array's "
            "shape has them last, which scrambles the pixels; save it with "
            "reshape(-1, %u, %u, %u)",
            shape.channels, shape.height, shape.width);
    }
    return NN_OK;
}
