/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_LOSSES_H
#define NN_SRC_LOSSES_H

/* The losses and softmax, compiled once for each instruction set.  Each sample's sums go class
 * after class, except in fast_softmax. */
#include "nn/nn.h"

enum { LOSS_SAMPLES_MAX = 128 };

/* Some samples of a leaf.  Each matrix is (classes, count), and its rows are `stride` apart. */
struct outputs {
    size_t classes, count, stride; /* count: at most LOSS_SAMPLES_MAX */
    const float *output;
    float *result; /* does not overlap the others */

    /* As in struct loss_input. */
    const uint32_t *labels;
    const float *targets, *class_weights;
};

struct losses {
    /* The result is the gradient by the output.  Fills in each sample's loss, and returns how many
     * samples are right. */
    size_t (*gradient)(const struct nn_loss *loss, const struct outputs *job, double *losses);

    void (*softmax)(const struct outputs *job);

    /* The softmax of fast math, for any number of samples.  x and y are (classes, count), and the
     * scratch is (2, LANES, count). */
    void (*fast_softmax)(float *y, const float *x, size_t classes, size_t count, float *scratch);

    /* `output` is that of the softmax, and dy has its shape.  The result is dx. */
    void (*softmax_backward)(const struct outputs *job, const float *dy);
};

extern const struct losses losses_base;
#if defined(__x86_64__)
extern const struct losses losses_avx2;
extern const struct losses losses_avx512;
#endif

/* The widest that this processor runs. */
const struct losses *losses_best(void);

#endif
