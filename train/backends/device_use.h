/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_BACKENDS_DEVICE_USE_H
#define TRAIN_BACKENDS_DEVICE_USE_H

/*
 * When a replica opens its device, which work that gets, and when it is given up.
 *
 * DESIGN: a named device is opened before any work, and gets all of it.  Under `auto`:
 *   - The CPU starts.  The device opens in the background, and only if the CPU would need longer
 *     for the rest of the job than opening can take.
 *   - The device gets the work for which its measured costs are below the CPU's.
 *   - It is given up if it is slower for whole steps, or once it has fallen behind the CPU.
 * Any device that fails is given up for good, with one warning.
 */

#include <train/backends/cpu.h>
#include <train/backends/opener.h>

enum { DEVICE_NOTICES_MAX = 2 }; /* it is in use; it is given up */

/* A zeroed one has no device.  It belongs to the thread that computes, except where noted. */
struct device_use {
    struct device_backend_config config;
    struct device_choice choice; /* becomes the CPU when the device is given up */
    const struct cpu_speed *cpu;
    struct opener *opener;         /* NULL: it is not opening */
    struct device_backend *device; /* NULL: it is not open */

    uint64_t started_ns; /* of the device's work at hand */
    double cpu_ns;       /* that the CPU would need for it; 0: that is not known */
    double behind_ns;    /* lost against the CPU, and not made up for since */

    /* For any thread.  Each plain member is written once, before the atomic one that follows it. */
    struct device_report report;
    atomic_bool is_in_use, is_opening;
    _Atomic uint64_t busy_ns;
    struct device_notice notices[DEVICE_NOTICES_MAX];
    _Atomic uint32_t notices_count;
    uint32_t notices_taken; /* belongs to the thread that takes them */
};

/* `cpu` is borrowed. */
void device_use_init(struct device_use *use, const struct device_backend_config *config,
                     struct device_choice choice, const struct cpu_speed *cpu);

/* As replica_open_device and replica_close_device. */
int device_use_open(struct device_use *use, bool was_proved, const atomic_bool *is_stopping,
                    struct nn_error *error);
void device_use_close(struct device_use *use);

/* As replica_consider_device. */
void device_use_consider(struct device_use *use);

/* Whether the choice is `auto`, and the device has not been given up. */
bool device_use_is_automatic(const struct device_use *use);

/* The back end that should try this work; NULL: it is for the CPU.  The one before may be closed.
 */
struct backend *device_use_for_gradient(struct device_use *use, const struct leaves_work *work);
struct backend *device_use_for_series(struct device_use *use, const struct series *series);
struct backend *device_use_for_test(struct device_use *use, const struct test_work *work);

/* Takes the status of that try.  false: the CPU must do the work, and the back end may be closed.
 */
bool device_use_finish(struct device_use *use, int status);

/* As replica_report and replica_next_notice. */
struct device_report device_use_report(const struct device_use *use);
const struct device_notice *device_use_next_notice(struct device_use *use);

#endif
