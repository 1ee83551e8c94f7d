/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_BACKENDS_OPENER_H
#define TRAIN_BACKENDS_OPENER_H

/* Opens the back end for `--device auto` on a thread of its own, while the CPU works. */

#include <train/backends/device.h>

struct opener; /* opaque */

/* The model and the data are borrowed until it is finished or abandoned.  NULL: there is no memory
 * or no thread. */
struct opener *opener_start(const struct device_backend_config *config);

bool opener_is_done(const struct opener *opener);

/* Once it is done: frees it.  Fails as chosen_device_open and device_backend_open do. */
int opener_finish(struct opener *opener, struct device_backend **out, struct nn_error *error);

/* Frees it, and accepts NULL.  It does not wait for a driver that is starting.  Once the thread
 * uses the model, it waits for the end of one stage, such as the proof. */
void opener_abandon(struct opener *opener);

#endif
