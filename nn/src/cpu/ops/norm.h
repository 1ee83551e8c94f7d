/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_NORM_H
#define NN_SRC_NORM_H

#include "op.h"

/* (x - mean) scale + shift */
struct affine {
    float mean, scale, shift;
};

/* What a batch norm does to a channel outside training. */
struct affine batch_norm_running_map(const struct node *node, const float *weights, size_t channel);

#endif
