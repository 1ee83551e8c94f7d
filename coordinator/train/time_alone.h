/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_TIME_ALONE_H
#define COORDINATOR_TRAIN_TIME_ALONE_H

/*
 * How long a node would need for a whole step of `sync`, given its time for a part of a batch.
 * Pure arithmetic.
 *
 * DESIGN: time is not proportional to samples.  Each leaf and each optimizer step passes over all
 * parameters, and threads without a leaf help the others only in part.  Neither is measured, so
 * both are tried at their extremes, which gives a range.
 */

#include <stdbool.h>
#include <stdint.h>

struct time_range {
    double least_ns, most_ns;
};

struct step_shape {
    uint32_t batch, leaf; /* samples */
    double parameters, sample_flops;
};

struct timed_gradient {
    double samples; /* > 0 */
    double taken_ns;
    uint32_t threads;
    bool includes_update; /* `taken_ns` covers an optimizer step */
    double update_ns;     /* of one that was timed separately; otherwise 0 */
};

struct time_range time_alone_of_step(const struct step_shape *shape,
                                     const struct timed_gradient *gradient);

#endif
