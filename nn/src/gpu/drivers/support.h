/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_SUPPORT_H
#define NN_SRC_GPU_SUPPORT_H

/* What the files of the drivers share.  The rest of the back end uses only driver.h. */
#include "driver.h"
#include "kernel_table.h"

struct driver_symbol {
    const char *name;
    void *function; /* the address of a function pointer */
};

/* Returns the name of the first symbol that the library lacks, or NULL. */
const char *driver_resolve(void *library, const struct driver_symbol *symbols, size_t count);

/* Notes in *starter which process started a driver.  NN_EDEVICE: that was a parent of this one,
 * which has the driver's state without its threads. */
int driver_claim(_Atomic long *starter, const char *driver_name, struct nn_error *error);

void driver_init_device(struct nn_device *device, const struct driver *driver);
bool driver_is_forked(const struct nn_device *device);

/* Takes the limits of a block, as the device reports them. */
void driver_set_limits(struct nn_device *device, size_t threads, uint64_t shared_len);

/* Describes the failure, unless the device has failed before, and returns `code`. */
int driver_fail(struct nn_device *device, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Checks a launch against the device's limits, and finds its kernel in kernel_table. */
int driver_find_kernel(struct nn_device *device, const struct launch *launch, uint32_t *idx);

#endif
