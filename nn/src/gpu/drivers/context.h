/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_CONTEXT_H
#define NN_SRC_GPU_CONTEXT_H

/*
 * What all devices that a process has opened on one card share: the driver's context, the compiled
 * modules, and the count of their memory.  Any thread may use it.
 */
#include "driver.h"

#include <pthread.h>

struct module {
    pthread_mutex_t lock; /* held while it is compiled */
    void *_Atomic handle; /* NULL until then */
};

struct device_context {
    const struct driver *driver;
    uint32_t idx; /* of the card */
    void *handle;
    _Atomic uint64_t used_len;

    /* These belong to context.c. */
    struct device_context *next;
    uint32_t users;
    bool has_failed;

    struct module modules[]; /* (kernel_table.count) */
};

/* Sets device->context, which it opens if the process has none on that card. */
int context_join(struct nn_device *device, uint32_t idx);

/* The last device closes the context, unless device->keeps_context and none of them has failed. */
void context_leave(struct nn_device *device);

#endif
