/* SPDX-License-Identifier: MIT */
#include "lane.h"

#include "../../base/fail.h"
#include "../budget.h"
#include "../drivers/context.h"
#include "../drivers/support.h"
#include "nn/internal/device_product.h"

#include <stdlib.h>

int nn_lane_open(struct nn_lane **out, struct nn_device *device, struct nn_lane_config config,
                 struct nn_error *error)
{
    struct nn_lane *lane = malloc(sizeof *lane);

    if (!lane)
        return nn_fail(error, NN_ENOMEM, NULL, "not enough memory");
    *lane = (struct nn_lane){.config = config};
    const int err = device->driver->open(&lane->queue, device->context->idx, error);
    if (err) {
        free(lane);
        return err;
    }
    *out = lane;
    return NN_OK;
}

void nn_lane_free(struct nn_lane *lane)
{
    if (!lane)
        return;
    lane->queue->driver->release(lane->queue, lane->memory);
    lane->queue->driver->release_host(lane->queue, &lane->host);
    nn_device_release(lane->queue);
    free(lane);
}

const struct nn_error *nn_lane_error(const struct nn_lane *lane)
{
    return &lane->queue->error;
}

int nn_lane_allocate(struct nn_lane *lane, uint64_t len, struct device_memory **out)
{
    struct nn_device *queue = lane->queue;
    const bool fits = budget_make_room(queue, len + lane->config.spared_len);
    int err = driver_check(queue);

    if (err == 0 && !fits)
        err = driver_fail(queue, NN_ENOMEM, "%s has too little free memory", queue->name);
    return err ? err : queue->driver->allocate(queue, len, out);
}

static int grow_memory(struct nn_lane *lane, uint64_t len)
{
    lane->queue->driver->release(lane->queue, lane->memory);
    lane->memory = NULL;
    const int err = nn_lane_allocate(lane, len, &lane->memory);

    lane->memory_len = err == 0 ? len : 0;
    return err;
}

static int grow_host(struct nn_lane *lane, size_t len)
{
    lane->queue->driver->release_host(lane->queue, &lane->host);
    const int err = lane->queue->driver->allocate_host(lane->queue, len, &lane->host);

    lane->host_len = err == 0 ? len : 0;
    return err;
}

int lane_reserve(struct nn_lane *lane, uint64_t memory_len, size_t host_len)
{
    int err = driver_check(lane->queue);

    if (err == 0 && memory_len > lane->memory_len)
        err = grow_memory(lane, memory_len);
    if (err == 0 && host_len > lane->host_len)
        err = grow_host(lane, host_len);
    return err;
}

int lane_fail(struct nn_lane *lane, const char *what)
{
    return driver_fail(lane->queue, NN_EDEVICE, "%s %s", lane->queue->name, what);
}

int nn_lane_finish(struct nn_lane *lane)
{
    const int err = lane->queue->driver->mark(lane->queue, 0);

    return err ? err : lane->queue->driver->wait(lane->queue, 0);
}
