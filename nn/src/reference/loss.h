/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_REFERENCE_LOSS_H
#define NN_SRC_REFERENCE_LOSS_H

#include "nn/nn.h"

/* The result of a leaf, and in `dy` the gradient of its loss.  Both arrays are (outputs, count). */
struct nn_result reference_loss(const struct nn_model *model, const struct nn_batch *batch,
                                const float *outputs, float *dy);

#endif
