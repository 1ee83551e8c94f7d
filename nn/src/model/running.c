/* SPDX-License-Identifier: MIT */
#include <nn/running.h>

#include <string.h>

enum { HEADROOM = 4096 };

static bool is_variance(const struct nn_tensor *tensor)
{
    return tensor->moving && strcmp(strrchr(tensor->name, '.'), ".running_var") == 0;
}

static void convert(const struct nn_model *model, const float *weights, float *changes,
                    bool to_units)
{
    for (uint32_t idx = 0; idx < nn_model_tensors(model); idx++) {
        const struct nn_tensor tensor = nn_model_tensor(model, idx);
        /* A small variance needs precision, while a mean starts at 0 and needs range. */
        const double least = is_variance(&tensor) ? 1 : HEADROOM;

        for (size_t i = tensor.offset; tensor.moving && i < tensor.offset + tensor.count; i++) {
            const double unit = least + HEADROOM * __builtin_fabs((double)weights[i]);

            changes[i] = (float)(to_units ? (double)changes[i] / unit : (double)changes[i] * unit);
        }
    }
}

void nn_running_to_units(const struct nn_model *model, const float *weights, float *changes)
{
    convert(model, weights, changes, true);
}

void nn_running_from_units(const struct nn_model *model, const float *weights, float *changes)
{
    convert(model, weights, changes, false);
}

void nn_running_clamp(const struct nn_model *model, float *weights)
{
    for (uint32_t idx = 0; idx < nn_model_tensors(model); idx++) {
        const struct nn_tensor tensor = nn_model_tensor(model, idx);

        if (!is_variance(&tensor))
            continue;
        for (size_t i = tensor.offset; i < tensor.offset + tensor.count; i++)
            weights[i] = weights[i] < 0 ? 0 : weights[i];
    }
}
