/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_POINTS_H
#define NN_SRC_POINTS_H

/* Winograd's transforms on vectors, and the loads and stores of their points. */
#include "lanes.h"
#include "transforms.h"

#include "../../formulas/points.h"

/* Keeps the compiler from computing and spilling 36 addresses. */
#define STEP(pointer, stride)                                                                      \
    do {                                                                                           \
        (pointer) += (stride);                                                                     \
        __asm__("" : "+r"(pointer));                                                               \
    } while (0)

/* Both return where the next row of points begins. */
INLINE float *store_points(float *to, size_t point, const vec m[PATCH_SIDE])
{
    UNROLL
    for (size_t j = 0; j < PATCH_SIDE; j++) {
        vec_store(to, m[j]);
        STEP(to, point);
    }
    return to;
}

INLINE const float *load_points(const float *from, size_t point, vec m[PATCH_SIDE])
{
    UNROLL
    for (size_t j = 0; j < PATCH_SIDE; j++) {
        m[j] = vec_load(from);
        STEP(from, point);
    }
    return from;
}

#endif
