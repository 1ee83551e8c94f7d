/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_BACKENDS_DEVICE_H
#define TRAIN_BACKENDS_DEVICE_H

/*
 * The back end on a GPU.  The device holds only copies, and a result reaches the caller's weights
 * only when all of it has arrived, so any call can fail and be repeated on the CPU.  After a
 * negative status, the back end can only be asked for its error, and closed.
 */

#include <train/backends/backend.h>
#include <train/device_choice.h>
#include <train/device_report.h>

#include <stdatomic.h>

struct device_backend_config {
    struct leaves_config leaves; /* its `optim` has the kind that every series will have */
    bool trains;                 /* otherwise it only evaluates */
};

enum { DEVICE_SERIES_MAX = 2048 }; /* steps */

struct device_backend; /* opaque; begins with a struct backend */

/* Takes `chosen` in any case.  Proves the device's bits, and measures its costs.  If that fails, it
 * goes on to the other cards of the choice.  Once `cancelled` is set, it fails at the next
 * opportunity; that may be NULL.  NN_EINVAL: the model needs the CPU. NN_ENOMEM.  NN_EDEVICE. */
int device_backend_open(struct device_backend **out, struct chosen_device *chosen,
                        const struct device_backend_config *config, const atomic_bool *cancelled,
                        struct nn_error *error);

/* Leaves the card as chosen_device_give_up does.  The back end can then only be closed. */
void device_backend_give_up(struct device_backend *device);

/* Its busy_ns is 0. */
const struct device_report *device_backend_report(const struct device_backend *device);

/* Why the last call failed. */
const char *device_backend_error(const struct device_backend *device);

/* How many steps the next series may have.  They take a fraction of a second, or are only one. */
uint32_t device_backend_series_max(const struct device_backend *device);

static inline struct backend *device_backend_base(struct device_backend *device)
{
    return (struct backend *)device;
}

#endif
