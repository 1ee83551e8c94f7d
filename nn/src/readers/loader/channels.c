/* SPDX-License-Identifier: MIT */
#include "channels.h"

#include "pixel_order.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { IMAGE_CHANNELS_MAX = 4, ADVICE_MAX = 160 };

static bool has_prefix_product(const size_t *sizes, uint32_t rank, size_t values)
{
    size_t product = 1;

    for (uint32_t i = 0; i < rank && product < values; i++)
        product *= sizes[i];
    return product == values;
}

/* Does one shape only subdivide the other?  [3, 32, 32] and [3072] hold the same values in the same
 * order, and so do [28, 28] and [1, 28, 28]. */
static bool subdivides(const size_t *fine, uint32_t fine_rank, const size_t *coarse, uint32_t rank)
{
    size_t product = 1;

    for (uint32_t i = 0; i < rank; i++) {
        product *= coarse[i];
        if (!has_prefix_product(fine, fine_rank, product))
            return false;
    }
    return true;
}

static int transpose(struct nn_dataset *data)
{
    const size_t item = dataset_item(data->element), len = data->inputs * item;
    const size_t channels = data->shape[2], pixels = data->inputs / channels;

    if (data->contents.mapped)
        return view_transpose(&data->view, data->inputs, channels);
    uint8_t *copy = malloc(len);
    if (!copy)
        return NN_ENOMEM;
    for (uint64_t id = 0; id < data->count; id++) {
        uint8_t *to = data->values + id * len; /* (channels, pixels) */

        memcpy(copy, to, len); /* (pixels, channels) */
        for (size_t c = 0; c < channels; c++) {
            for (size_t p = 0; p < pixels; p++, to += item)
                memcpy(to, copy + (p * channels + c) * item, item);
        }
    }
    free(copy);
    return NN_OK;
}

/* The end of a message about an array that does not fit the model. */
static void advise(char out[ADVICE_MAX], const struct load *load, const struct nn_dataset *data)
{
    const size_t *sizes = data->shape;

    out[0] = '\0';
    if (data->count * data->inputs == nn_load_inputs(load) && data->count > 1) {
        snprintf(out, ADVICE_MAX, " (save a single sample as x[None])");
    } else if (data->rank == 3 && sizes[2] <= IMAGE_CHANNELS_MAX && sizes[0] > sizes[2]) {
        snprintf(
            out, ADVICE_MAX,
            "; these images have their channels last, and need model.input [%zu, %zu, %zu], to "
            "which they are transposed",
            sizes[2], sizes[0], sizes[1]);
    } else if (data->rank == 3 && sizes[0] <= IMAGE_CHANNELS_MAX) {
        snprintf(out, ADVICE_MAX,
                 "; these images have their channels first, and need model.input [%zu, %zu, %zu]",
                 sizes[0], sizes[1], sizes[2]);
    }
}

int nn_channels_arrange(const struct load *load, struct nn_dataset *data)
{
    const struct nn_shape input = load->options->input;
    const size_t wanted[] = {input.channels, input.height, input.width}, *sizes = data->shape;
    char text[ARRAY_RANK_MAX * 24] = "", advice[ADVICE_MAX];
    int len = 0;

    if (nn_load_inputs(load) == 0)
        return NN_OK;
    for (uint32_t i = 0; i < data->rank; i++)
        len += snprintf(text + len, 24, "%s%zu", i > 0 ? ", " : "", sizes[i]);
    advise(advice, load, data);
    if (data->inputs != nn_load_inputs(load)) {
        return nn_load_fail(
            load,
            "a sample has %zu values, but model.input has %zu; the array has the shape [%zu%s%s]%s",
            data->inputs, nn_load_inputs(load), (size_t)data->count, len > 0 ? ", " : "", text,
            advice);
    }
    if (subdivides(wanted, 3, sizes, data->rank) || subdivides(sizes, data->rank, wanted, 3))
        return nn_pixel_order_check(load, data, false);
    if (data->rank == 3 && sizes[0] == input.height && sizes[1] == input.width) {
        const int err = nn_pixel_order_check(load, data, true);

        if (err)
            return err;
        if (transpose(data))
            return load_no_memory(load);
        memcpy(data->shape, wanted, sizeof wanted);
        nn_note(load->notes, load->path, "channels-last images were transposed to [%u, %u, %u]",
                input.channels, input.height, input.width);
        return NN_OK;
    }
    return nn_load_fail(
        load,
        "a sample has the shape [%s], but model.input is [%u, %u, %u] (channels, height, width)%s",
        text, input.channels, input.height, input.width, advice);
}
