/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_MASKS_H
#define NN_SRC_MASKS_H

/* The random masks of dropout, compiled once for each instruction set. */
#include "../../base/sizes.h"

#include <stdint.h>

/*
 * Sample s has the key nn_philox(seed, ids[s], stream).  Its value i is dropped if word i % 4 of
 * nn_philox(key, i / 4, layer) is below the limit.
 */
struct draw {
    uint64_t seed, stream;
    const uint64_t *ids; /* NULL: 0, 1, 2 ... */
    uint32_t layer, limit;
    float scale;         /* the mask of what stays; that of the others is 0 */
    struct range values; /* the first is a multiple of 4 */
    size_t count;
    float *mask; /* (all values, count) */
};

struct masks {
    void (*draw)(const struct draw *job);
};

extern const struct masks masks_base;
#if defined(__x86_64__)
extern const struct masks masks_avx2;
extern const struct masks masks_avx512;
#endif

/* The widest that this processor runs. */
const struct masks *masks_best(void);

#endif
