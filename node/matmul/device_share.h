/* SPDX-License-Identifier: MIT */
#ifndef NODE_MATMUL_DEVICE_SHARE_H
#define NODE_MATMUL_DEVICE_SHARE_H

/*
 * The part of a node's products that its device takes, so that it finishes together with the CPU
 * threads.  Either side can be a hundred times faster than the other.  Pure arithmetic.
 */

#include <stdint.h>

enum share_side { SHARE_CPU, SHARE_DEVICE, SHARE_SIDES };

/* It starts zeroed. */
struct device_share {
    double speeds[SHARE_SIDES]; /* in block_cost per ns; 0: not yet measured */
};

/* From 0 to 1, once both sides have been measured. */
double device_share_of(const struct device_share *share);

/* Takes what each side has computed in one round, which may be nothing, and how long it took. */
void device_share_sample(struct device_share *share, const double costs[SHARE_SIDES],
                         const uint64_t taken_ns[SHARE_SIDES]);

#endif
