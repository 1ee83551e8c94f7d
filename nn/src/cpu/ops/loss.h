/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_LOSS_H
#define NN_SRC_LOSS_H

/*
 * The end of the forward and the start of the backward pass.  Losses are summed over the samples,
 * in order, in double.
 */
#include "nn/nn.h"

struct loss_input {
    const float *output;        /* (classes, count) */
    const uint32_t *labels;     /* each below classes */
    const float *targets;       /* (classes, count), instead of labels; or NULL */
    const float *class_weights; /* (classes), with targets those of no and yes; or NULL */
    size_t count, classes;
    float
        *delta; /* (classes, count): the gradient by the output, of the sum; does not overlap it */
};

/* Fills delta, and loss, correct and count; finite tells of the loss alone. */
void loss_gradient(const struct nn_loss *loss, const struct loss_input *input,
                   struct nn_result *result);

#endif
