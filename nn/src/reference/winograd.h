/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_REFERENCE_WINOGRAD_H
#define NN_SRC_REFERENCE_WINOGRAD_H

/* The three products of a 3 x 3 convolution by Winograd's F(4x4, 3x3) (Lavin and Gray 2016). */
#include "layer.h"

/* Leaves out the outputs that pass->pool does not read. */
void reference_winograd_output(const struct layer_pass *pass);

void reference_winograd_input_gradient(const struct layer_pass *pass);
void reference_winograd_weight_gradient(const struct layer_pass *pass);

#endif
