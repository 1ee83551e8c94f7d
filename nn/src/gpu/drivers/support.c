/* SPDX-License-Identifier: MIT */
#include "support.h"

#include "../../base/fail.h"

#include <assert.h>
#include <dlfcn.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

const char *driver_resolve(void *library, const struct driver_symbol *symbols, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        void *address = dlsym(library, symbols[i].name);

        if (!address)
            return symbols[i].name;
        memcpy(symbols[i].function, &address, sizeof address);
    }
    return NULL;
}

int driver_claim(_Atomic long *starter, const char *driver_name, struct nn_error *error)
{
    const long pid = getpid();
    long earlier = 0;

    if (atomic_compare_exchange_strong(starter, &earlier, pid) || earlier == pid)
        return NN_OK;
    return nn_fail(error, NN_EDEVICE, NULL,
                   "this process was forked after its parent started %s, and cannot use it",
                   driver_name);
}

void driver_init_device(struct nn_device *device, const struct driver *driver)
{
    *device = (struct nn_device){.driver = driver, .pid = getpid()};
}

bool driver_is_forked(const struct nn_device *device)
{
    return device->pid != getpid();
}

void driver_set_limits(struct nn_device *device, size_t threads, uint64_t shared_len)
{
    const uint64_t floats = shared_len / sizeof(float);

    device->threads_max = threads < UINT32_MAX ? (uint32_t)threads : UINT32_MAX;
    device->shared_floats_max = floats < KERNEL_SHARED_MAX ? (uint32_t)floats : KERNEL_SHARED_MAX;
}

int driver_fail(struct nn_device *device, int code, const char *format, ...)
{
    va_list arguments;

    if (device->has_failed)
        return NN_EDEVICE;
    device->has_failed = code == NN_EDEVICE;
    device->error.key[0] = '\0';
    va_start(arguments, format);
    vsnprintf(device->error.text, sizeof device->error.text, format, arguments);
    va_end(arguments);
    return code;
}

int driver_check(struct nn_device *device)
{
    if (driver_is_forked(device)) {
        return driver_fail(device, NN_EDEVICE, "%s belongs to the parent of this forked process",
                           device->name);
    }
    return device->has_failed ? NN_EDEVICE : NN_OK;
}

bool driver_fits_block(const struct nn_device *device, uint32_t threads, uint32_t shared_floats)
{
    return threads <= device->threads_max && shared_floats <= device->shared_floats_max;
}

uint32_t driver_stages(const struct nn_device *device, uint32_t stages, uint32_t stage_floats)
{
    return stages * stage_floats <= device->shared_floats_max ? stages : 1;
}

int driver_find_kernel(struct nn_device *device, const struct launch *launch, uint32_t *idx)
{
    assert(launch->grid[0] > 0);
    assert(launch->grid[1] > 0 && launch->grid[1] <= KERNEL_GRID_SIDE_MAX);
    assert(launch->grid[2] > 0 && launch->grid[2] <= KERNEL_GRID_SIDE_MAX);
    assert(launch->shared_floats <= KERNEL_SHARED_MAX);
    assert(launch->job_len <= KERNEL_JOB_MAX);
    if (!driver_fits_block(device, launch->threads, launch->shared_floats)) {
        return driver_fail(device, NN_EINVAL,
                           "the kernel %s needs blocks of %u threads and %zu bytes of local "
                           "memory; %s allows %u and %zu",
                           launch->kernel, launch->threads, launch->shared_floats * sizeof(float),
                           device->name, device->threads_max,
                           device->shared_floats_max * sizeof(float));
    }
    for (uint32_t i = 0; i < kernel_table.count; i++) {
        if (strcmp(kernel_table.kernels[i].name, launch->kernel) == 0) {
            *idx = i;
            return NN_OK;
        }
    }
    return driver_fail(device, NN_EDEVICE, "this build has no kernel named %s", launch->kernel);
}
