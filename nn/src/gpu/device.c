/* SPDX-License-Identifier: MIT */
/* The devices of nn/internal/device.h, each of which is the work of one driver. */
#include "drivers/context.h"

#include <assert.h>
#include <string.h>
#include <unistd.h>

static const struct driver *driver_of(enum nn_device_kind kind)
{
    assert(kind == NN_DEVICE_CUDA || kind == NN_DEVICE_OPENCL);
    return kind == NN_DEVICE_CUDA ? &driver_cuda : &driver_opencl;
}

int nn_device_count(enum nn_device_kind kind, uint32_t *count, struct nn_error *error)
{
    return driver_of(kind)->count(count, error);
}

int nn_device_acquire(struct nn_device **out, enum nn_device_kind kind, uint32_t idx,
                      struct nn_error *error)
{
    return driver_of(kind)->open(out, idx, error);
}

void nn_device_release(struct nn_device *device)
{
    if (device)
        device->driver->close(device);
}

void nn_device_keep_context(struct nn_device *device)
{
    device->keeps_context = !device->is_exclusive;
}

bool nn_device_is_forked(enum nn_device_kind kind)
{
    const long starter = *driver_of(kind)->starter;

    return starter != 0 && starter != getpid();
}

struct nn_device_report nn_device_report(struct nn_device *device)
{
    struct nn_device_report report = {.processors = device->processors,
                                      .memory_len = device->memory_len,
                                      .free_len = device->driver->free_len(device),
                                      .used_len = device->used_len};

    report.spared_len = (report.free_len + device->context->used_len) / 2;
    memcpy(report.name, device->name, sizeof report.name);
    return report;
}
