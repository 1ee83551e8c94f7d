/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_MATRICES_LANE_H
#define NN_SRC_GPU_MATRICES_LANE_H

/* The inside of nn/internal/lane.h. */
#include "../drivers/driver.h"
#include "nn/internal/lane.h"

struct nn_lane {
    struct nn_device *queue;
    struct nn_lane_config config;
    struct device_memory *memory;
    uint64_t memory_len;
    struct host_memory host;
    size_t host_len;
};

/* Gives it at least so many bytes on the device and pinned.  Their contents are then undefined. */
int lane_reserve(struct nn_lane *lane, uint64_t memory_len, size_t host_len);

/* For wrong results.  `what` follows the device's name.  Returns NN_EDEVICE. */
int lane_fail(struct nn_lane *lane, const char *what);

#endif
