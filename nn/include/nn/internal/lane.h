/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_LANE_H
#define NN_INTERNAL_LANE_H

/*
 * A *lane* is one thread's way to a device, for products and searches: a queue, pinned memory, and
 * memory on the device.  The lanes of a device work at the same time, so the copies of one overlap
 * the arithmetic of another.  This header is not installed.
 *
 * Calls on a lane return 0, NN_ENOMEM or NN_EDEVICE.  After NN_EDEVICE, it can only be freed.
 */
#include "device.h"

struct nn_lane;

struct nn_lane_config {
    uint64_t spared_len; /* of the device's memory, which stays free for other programs */
};

/* One thread at a time opens the lanes of a device.  Free them before it. */
int nn_lane_open(struct nn_lane **out, struct nn_device *device, struct nn_lane_config config,
                 struct nn_error *error);
void nn_lane_free(struct nn_lane *lane); /* accepts NULL */

/* Why the last call failed. */
const struct nn_error *nn_lane_error(const struct nn_lane *lane);

#endif
