/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: a fault of a CUDA context is sticky, and ends only when all its users have released it.
 * So a context that has seen a failure is never kept, and it is opened and closed under the lock:
 * the next user gets either the old context or a wholly new one.
 */
#include "context.h"

#include "support.h"

#include <stdlib.h>

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct device_context *contexts;

/* The child of a fork may still start the other driver. */
static void forget_contexts(void)
{
    pthread_mutex_init(&lock, NULL);
    contexts = NULL;
}

static void watch_forks(void)
{
    pthread_atfork(NULL, NULL, forget_contexts);
}

/* Returns the end of the list if there is none. */
static struct device_context **find(const struct driver *driver, uint32_t idx)
{
    struct device_context **place = &contexts;

    while (*place && ((*place)->driver != driver || (*place)->idx != idx))
        place = &(*place)->next;
    return place;
}

static int open_context(struct nn_device *device, uint32_t idx, struct device_context **out)
{
    struct device_context *context =
        calloc(1, sizeof *context + kernel_table.count * sizeof *context->modules);

    if (!context)
        return driver_fail(device, NN_ENOMEM, "not enough memory");
    const int err = device->driver->open_context(device, &context->handle);
    if (err) {
        free(context);
        return err;
    }
    context->driver = device->driver;
    context->idx = idx;
    for (uint32_t i = 0; i < kernel_table.count; i++)
        pthread_mutex_init(&context->modules[i].lock, NULL);
    *out = context;
    return NN_OK;
}

int context_join(struct nn_device *device, uint32_t idx)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, watch_forks);
    pthread_mutex_lock(&lock);
    struct device_context **place = find(device->driver, idx);
    const int err = *place ? NN_OK : open_context(device, idx, place);

    device->context = *place;
    if (device->context)
        device->context->users++;
    pthread_mutex_unlock(&lock);
    return err;
}

void context_leave(struct nn_device *device)
{
    struct device_context *context = device->context;

    if (!context || driver_is_forked(device))
        return;
    pthread_mutex_lock(&lock);
    context->has_failed |= device->has_failed;
    if (--context->users == 0 && (context->has_failed || !device->keeps_context)) {
        *find(context->driver, context->idx) = context->next;
        device->driver->close_context(device);
        for (uint32_t i = 0; i < kernel_table.count; i++)
            pthread_mutex_destroy(&context->modules[i].lock);
        free(context);
    }
    pthread_mutex_unlock(&lock);
}
