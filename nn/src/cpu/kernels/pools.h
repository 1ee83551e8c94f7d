/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_POOLS_H
#define NN_SRC_POOLS_H

/* Pools with any window, compiled once for each instruction set.  Their vectors run along the
 * samples. */
#include "nn/nn.h"

struct pooling {
    const struct nn_layer *layer; /* a max pool, or else one that takes the mean */
    struct nn_shape in, out;
    size_t count;
    const float *from; /* x (in, count); backward, dy (out, count) */
    float *to;         /* y; backward, dx */

    /* (out, count): which value of its window each maximum is.  A float counts all 2^24 that there
     * can be.  Forward, it may be NULL. */
    float *chosen;
};

struct pools {
    void (*forward)(const struct pooling *job);
    void (*backward)(const struct pooling *job);
};

extern const struct pools pools_base;
#if defined(__x86_64__)
extern const struct pools pools_avx2;
extern const struct pools pools_avx512;
#endif

/* The widest that this processor runs. */
const struct pools *pools_best(void);

#endif
