/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_BUDGET_H
#define NN_SRC_GPU_BUDGET_H

/* The memory of a process on a card.  nn/internal/device.h has the rule. */
#include "drivers/driver.h"

/* The bytes that the idle users of the device's card would give up. */
uint64_t budget_idle_len(const struct nn_device *device);

/* Has idle users of the card give up, the one that has been idle for longest first, until `len`
 * bytes are free.  Returns whether they are. */
bool budget_make_room(struct nn_device *device, uint64_t len);

#endif
