/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_NORM_H
#define NN_SRC_NORM_H

#include "../kernels/kernels.h"
#include "op.h"

/* What a batch norm does to a channel outside training. */
struct affine batch_norm_running_map(const struct node *node, const float *weights, size_t channel);

#endif
