/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FINGERPRINT_H
#define NN_SRC_FINGERPRINT_H

#include "nn/nn.h"

/* The synthetic leaf of nn_fingerprint: x (inputs, count) and labels (count). */
void fingerprint_samples(const struct nn_model *model, size_t count, float *x, uint32_t *labels);

#endif
