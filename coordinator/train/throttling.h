/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_THROTTLING_H
#define COORDINATOR_TRAIN_THROTTLING_H

/*
 * How many times longer a node's steps take than their median, because it waits for a CPU.  Pure
 * arithmetic.
 *
 * DESIGN: a node with a CPU quota, or at idle priority beside a busy program, runs at full speed
 * for some milliseconds and then waits.  Most short steps fit between two waits, so their median
 * looks normal.  The result expires, because the node is not measured after it has been replaced.
 */

#include <stdint.h>

struct throttling {
    double taken_ns, running_ns; /* sums over the current window, with and without the waits */
    double last_ratio;           /* of those sums in the window before */
    double factor;
    uint64_t measured_ns; /* when steps were last added; 0: never */
};

struct timed_steps {
    double count;
    double median_ns;   /* of the work in one step */
    double cpu_wait_ns; /* in all of them */
};

void throttling_add(struct throttling *throttling, struct timed_steps steps, uint64_t now_ns);

/* 1 unless the node is known to be much slower than its median. */
double throttling_factor(const struct throttling *throttling, uint64_t now_ns);

#endif
