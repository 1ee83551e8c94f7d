/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_SLOWDOWN_H
#define COORDINATOR_TRAIN_SLOWDOWN_H

/*
 * How many times longer a node's steps take than their median, because it waits for a CPU.  Pure
 * arithmetic.
 *
 * DESIGN: a node with a CPU quota, or at idle priority beside a busy program, runs at full speed
 * for some milliseconds and then waits.  Most short steps fit between two waits, so their median
 * looks normal.  The result expires, because the node is not measured after it has been replaced.
 */

#include <stdint.h>

struct slowdown {
    double running_ns, waiting_ns; /* sums over the current window */
    double last_ratio;             /* of the window before: its length over its running time */
    double factor;
    uint64_t expires_ns; /* of all of these */
};

struct timed_steps {
    double count;
    double median_ns;   /* of the work in one step */
    double cpu_wait_ns; /* in all of them */
};

void slowdown_add(struct slowdown *slowdown, struct timed_steps steps, uint64_t now_ns);

/* 1 unless the node is known to be much slower than its median. */
double slowdown_factor(const struct slowdown *slowdown, uint64_t now_ns);

#endif
