/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_MATRIX_DEVICE_H
#define BLOCKS_MATRIX_DEVICE_H

/*
 * The device on which the threads of a process compute their tiles.  Any thread may call it.
 *
 * DESIGN: a device is not a worker beside the threads.  Each thread takes tiles as it does without
 * one, and borrows a lane (nn/internal/lane.h) for their arithmetic.  A tile has the same bits
 * either way, so the CPU computes it if there is no lane: because the device is not open yet, is
 * full, or has failed.  A failure is final, and gives one warning.
 *
 * Products and searches have separate proofs, and the device is open if it passes one of them.  All
 * choices of a process that lead to the same card share its lanes, its panels and its failure.
 *
 * NULL stands for the CPU in all calls.
 */

#include <cluster/proto/blocks.h>
#include <nn/internal/lane.h>
#include <train/device_choice.h>

enum { MATRIX_DEVICE_TEXT_MAX = DEVICE_WARNING_MAX };

struct device_panels;
struct matrix_device;

/* It opens nothing yet.  NN_ENOMEM. */
int matrix_device_new(struct matrix_device **out, struct device_choice choice);

/* Once all lanes have returned. */
void matrix_device_free(struct matrix_device *device);

/* Opens a named device, and compares it with the CPU.  That can take seconds.  false: it cannot be
 * used, or has failed since, and `error` is the whole refusal.  It does nothing for `auto`. */
bool matrix_device_require(struct matrix_device *device, struct nn_error *error);

/* Whether this job has the device.  Under `auto`, that is so only if its shape repays the start of
 * the driver, for which the call then waits. */
bool matrix_device_takes(struct matrix_device *device, const struct block *whole);

/* The two halves of that, for a coordinator and its nodes. */
bool matrix_device_repays_start(const struct block *whole);
void matrix_device_start(struct matrix_device *device);

/* After matrix_device_takes: whether it would have been true, had the device not failed. */
bool matrix_device_would_take(const struct matrix_device *device, const struct block *whole);

/* For a service's node, which sees only tiles.  Under `auto`, it opens the device in the background
 * once they have added up to a long job. */
void matrix_device_note_tile(struct matrix_device *device, const struct block *tile);

/* Whether --device names it, so that it takes every product and search. */
bool matrix_device_is_named(const struct matrix_device *device);

bool matrix_device_is_open(const struct matrix_device *device);
bool matrix_device_has_been_open(const struct matrix_device *device);

/* Whether it is open, and has passed the proof of searches. */
bool matrix_device_searches(struct matrix_device *device);

/* "gpu:0 (NAME)" once it has been open, and otherwise "cpu". */
const char *matrix_device_name(const struct matrix_device *device);

/* The bytes of the process's budget when the device was opened, or 0 if it has not been. */
uint64_t matrix_device_budget(const struct matrix_device *device);

/* For a product, and for a search.  NULL: there is none. */
struct nn_lane *matrix_device_take_lane(struct matrix_device *device);
struct nn_lane *matrix_device_take_search_lane(struct matrix_device *device);

/* `status` is that of the lane's last call. */
void matrix_device_return_lane(struct matrix_device *device, struct nn_lane *lane, int status);

/* Reports a failure outside a lane. */
void matrix_device_fail(struct matrix_device *device, int status, const char *why);

/* NULL until the device has been open. */
struct device_panels *matrix_device_panels(const struct matrix_device *device);

/* Gives the line that says why the CPU took over, once.  false: there is none. */
bool matrix_device_take_warning(struct matrix_device *device, char out[MATRIX_DEVICE_TEXT_MAX]);

#endif
