/* SPDX-License-Identifier: MIT */
#ifndef COMPUTE_MATRICES_LOCAL_DEVICES_H
#define COMPUTE_MATRICES_LOCAL_DEVICES_H

/* The devices of this process's products and searches, one for each value of --device.  Those
 * on the same card share its memory.  They stay open, because starting a driver takes far longer
 * than most calls. */

#include <blocks/matrix_device.h>
#include <python/native/export.h>

/* As in libgradwire: while this thread has it set, a call that would first have to open a card
 * returns GRADWIRE_PENDING, and has had no effect. */
COMPUTE_EXPORT void gradwire_cluster_refuse_waits(bool refuses);
bool local_devices_refuse_waits(void);

/* After gradwire_compute_start_matrices.  NULL is the default choice, and the result for the CPU.
 * It opens a named device.  `may_have_failed` accepts one that has failed since it was opened, for
 * a call that the CPU can compute instead.  Returns a gradwire_status. */
COMPUTE_EXPORT int gradwire_compute_matrix_device(const char *choice, bool may_have_failed,
                                                  struct matrix_device **out);

/* As matrix_device_take_warning. */
COMPUTE_EXPORT bool gradwire_compute_matrix_warning(struct matrix_device *device,
                                                    char out[MATRIX_DEVICE_TEXT_MAX]);

#endif
