/* SPDX-License-Identifier: MIT */
#include <python/native/matrices/local_devices.h>

#include <lib/src/error.h>
#include <python/native/matrices/local_run.h>

#include <stdatomic.h>

enum { DEVICE_KINDS = DEVICE_OPENCL + 1 };

/* By kind, and then by the card of gpu:N. */
static struct matrix_device *_Atomic devices[DEVICE_KINDS + DEVICE_CARDS_MAX];

static _Thread_local bool refuses_waits;

void gradwire_cluster_refuse_waits(bool refuses)
{
    refuses_waits = refuses;
}

bool local_devices_refuse_waits(void)
{
    return refuses_waits;
}

static int find_device(struct device_choice choice, struct matrix_device **out)
{
    struct matrix_device *_Atomic *place =
        &devices[choice.has_idx ? DEVICE_KINDS + choice.idx : choice.kind];
    struct matrix_device *found = *place, *made = NULL;

    if (!found && matrix_device_new(&made, choice) < 0)
        return NN_ENOMEM;
    if (made && atomic_compare_exchange_strong(place, &found, made))
        found = made;
    else
        matrix_device_free(made);
    *out = found;
    return 0;
}

int gradwire_compute_matrix_device(const char *choice, bool may_have_failed,
                                   struct matrix_device **out)
{
    struct device_choice parsed;
    struct nn_error error;

    if (device_choice_parse(&parsed, choice, &error) < 0)
        return error_set(GRADWIRE_EINVAL, "device: %s", error.text);
    if (find_device(parsed, out) < 0)
        return error_set(GRADWIRE_ENOMEM, "not enough memory");
    if (!matrix_device_is_named(*out) || matrix_device_is_open(*out))
        return 0;
    if (refuses_waits)
        return GRADWIRE_PENDING;
    local_run_begin_task(); /* a forked child must not inherit the device's lock */
    const bool is_usable = matrix_device_require(*out, &error) ||
                           (may_have_failed && matrix_device_has_been_open(*out));
    local_run_end_task();
    return is_usable ? 0 : error_set(GRADWIRE_EINVAL, "%s", error.text);
}

bool gradwire_compute_matrix_warning(struct matrix_device *device, char out[MATRIX_DEVICE_TEXT_MAX])
{
    local_run_begin_task();
    const bool has_warning = matrix_device_take_warning(device, out);

    local_run_end_task();
    return has_warning;
}
