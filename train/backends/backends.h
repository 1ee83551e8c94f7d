/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_BACKENDS_BACKENDS_H
#define TRAIN_BACKENDS_BACKENDS_H

/*
 * The back ends of one replica.  Each piece of work goes to the device if there is one that should
 * get it (device_use.h), and to the CPU otherwise, or if the device does not finish it.  The only
 * failure that callers see is therefore the CPU's NN_ENOMEM.  One caller at a time.
 */

#include <train/backends/cpu.h>
#include <train/backends/device_use.h>

/* A zeroed one is closed.  It must not move while it is open. */
struct backends {
    struct cpu_backend cpu;
    struct device_use use;
    struct backend *begun;     /* has the gradient at hand */
    struct series_step *steps; /* for the caller to plan a series in */
};

/* Opens only the CPU.  NN_ENOMEM, with a message.  Close them either way. */
int backends_open(struct backends *backends, const struct device_backend_config *config,
                  struct device_choice choice, struct nn_error *error);
void backends_close(struct backends *backends);

const struct leaves_config *backends_config(const struct backends *backends);

/* As in struct backend_type. */
int backends_begin(struct backends *backends, const struct leaves_work *work, float *const *grads);
void backends_advance(struct backends *backends, size_t first, struct leaves_sum *sums);
void backends_evaluate(struct backends *backends, const struct test_work *work);

/* How many steps of `steps` a series may have now.  0: there is no device to take any. */
uint32_t backends_series_max(const struct backends *backends);

/* Has the device take a series, and returns the number of steps taken.  These are all finite, and
 * may be none. */
uint32_t backends_train_on_device(struct backends *backends, const struct series *series);

/* As in struct backend_type.  Without a device, the series has one step. */
int backends_train(struct backends *backends, const struct series *series, uint32_t *taken);

#endif
