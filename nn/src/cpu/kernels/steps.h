/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_STEPS_H
#define NN_SRC_STEPS_H

/*
 * Loops over the flat vectors of a model: weights, gradients, state of the optimiser.  They wait
 * for memory, so each does its whole work in one pass.
 *
 * Compiled once for each instruction set, like kernels.c and with the same promise: the same IEEE
 * operations in the same order for every element, so the same bits (tests/nn/test_steps.c).
 */
#include "../../formulas/step.h"
#include "nn/nn.h"

enum { STEPS_KINDS = NN_RMSPROP + 1 };

struct step_vectors {
    float *weights;
    const float *gradient;
    float *first, *second; /* the optimizer's state, as many as it has */
    float *old;            /* gets the weights before the step; may be `gradient`, or NULL */
};

enum { STEPS_DOT_SUMS = 32 }; /* `dot` deals its terms to this many partial sums */

struct steps {
    const char *name;

    /* False: a new weight is not finite. */
    bool (*update)(enum nn_optim_kind kind, const struct step *step, struct step_vectors vectors,
                   size_t count);

    /* In double, in 32 sums side by side that are added as a tree. */
    double (*dot)(const float *x, const float *y, size_t count);

    /* x -= share * y, in double. */
    void (*subtract)(float *x, const float *y, double share, size_t count);

    /* sum += part; they do not overlap. */
    void (*add)(float *sum, const float *part, size_t count);
};

extern const struct steps steps_base;
#if defined(__x86_64__)
extern const struct steps steps_avx2;
extern const struct steps steps_avx512;
#endif

/* The widest that this processor runs. */
const struct steps *steps_best(void);

#endif
