/* SPDX-License-Identifier: MIT */
#include <python/native/cards.h>

#include <nn/internal/device.h>
#include <python/native/model.h>
#include <train/device_choice.h>

int gradwire_compute_device_parse(const char *text, char report[COMPUTE_REPORT_MAX])
{
    struct device_choice choice;
    struct nn_error error;

    if (device_choice_parse(&choice, text, &error) < 0)
        return compute_fail(-1, error.text, report);
    device_choice_text(choice, report);
    return 0;
}

/* A card that is full or busy may serve later. */
static bool is_supported(struct device_choice choice, struct nn_error *error)
{
    struct nn_device *device = NULL;
    const int err = nn_device_acquire(&device, NN_DEVICE_CUDA, choice.idx, error);

    nn_device_release(device);
    return err != NN_EMISSING;
}

int gradwire_compute_device_count(const char *text, uint32_t *count,
                                  char report[COMPUTE_REPORT_MAX])
{
    struct device_choice choice;
    struct nn_error error;

    if (device_choice_parse(&choice, text, &error) < 0 || device_choice_check(choice, &error) < 0)
        return compute_fail(-1, error.text, report);
    if (choice.has_idx && !is_supported(choice, &error))
        return compute_fail(-1, error.text, report);
    if (choice.kind == DEVICE_CPU || choice.kind == DEVICE_OPENCL || choice.has_idx)
        *count = 1;
    else if (nn_device_count(NN_DEVICE_CUDA, count, &error) < 0)
        return compute_fail(-1, error.text, report);
    return 0;
}
