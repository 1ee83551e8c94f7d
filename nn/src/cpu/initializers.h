/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_INITIALIZERS_H
#define NN_SRC_INITIALIZERS_H

/* The initial weights of a model.  The CPU computes them for every device. */
#include "../model/init.h"

/* A weight (rows, cols): rows is what the layer gives, cols all that one of them is a sum of. */
struct init_shape {
    size_t rows, cols;
    double fan_in, fan_out; /* dense: cols and rows; convolution: channels of the group x kernel */
};

/* Any kind but NN_INIT_DEFAULT. */
void init_fill(const struct nn_init *init, const struct init_stream *stream,
               const struct init_shape *shape, float *out);

#endif
