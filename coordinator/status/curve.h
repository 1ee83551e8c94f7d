/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STATUS_CURVE_H
#define COORDINATOR_STATUS_CURVE_H

/* A series of any length in fixed memory: when it is full, neighbouring points are merged. */

#include <stdint.h>

enum { CURVE_POINTS = 512 };

struct curve_point {
    uint64_t x; /* of its last value */
    uint64_t values;
    double sum, weight, min, max;
};

/* It starts zeroed. */
struct curve {
    uint32_t count, merges;
    struct curve_point points[CURVE_POINTS];
};

/* Replaces what is there from x on, where x >= 1.  Values that are not finite are skipped. */
void curve_add(struct curve *curve, uint64_t x, double value, double weight);

/* Removes the points that include values after x. */
void curve_cut(struct curve *curve, uint64_t x);

#endif
