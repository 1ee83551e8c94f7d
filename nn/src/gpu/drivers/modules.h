/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_MODULES_H
#define NN_SRC_GPU_MODULES_H

/* A module is compiled once for a context, when a launch first needs it. */
#include "driver.h"

/* Checks the launches as driver_find_kernel does, and compiles their new modules in parallel. */
int modules_load(struct nn_device *device, const struct launch *launches, uint32_t count);

/* The driver's handle of the module of this kernel in kernel_table.  NULL: it is not loaded. */
void *modules_find(const struct nn_device *device, uint32_t kernel_idx);

#endif
