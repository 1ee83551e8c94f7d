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

int driver_find_kernel(struct nn_device *device, const struct launch *launch, uint32_t *idx)
{
    assert(launch->grid[0] > 0);
    assert(launch->grid[1] > 0 && launch->grid[1] <= KERNEL_GRID_SIDE_MAX);
    assert(launch->grid[2] > 0 && launch->grid[2] <= KERNEL_GRID_SIDE_MAX);
    assert(launch->shared_floats <= KERNEL_SHARED_MAX);
    assert(launch->job_len <= KERNEL_JOB_MAX);
    for (uint32_t i = 0; i < kernel_table.count; i++) {
        if (strcmp(kernel_table.kernels[i].name, launch->kernel) == 0) {
            *idx = i;
            return NN_OK;
        }
    }
    return driver_fail(device, NN_EDEVICE, "this build has no kernel named %s", launch->kernel);
}
