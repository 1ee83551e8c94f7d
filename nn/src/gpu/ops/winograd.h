/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_WINOGRAD_H
#define NN_SRC_GPU_WINOGRAD_H

/* The passes of a 3 x 3 convolution by Winograd's algorithm.  Between the transforms, each of the
 * 36 points is an ordinary product. */
#include "op.h"

/* The points of x, which the gradient of the weights reads again. */
uint64_t gpu_winograd_keep(const struct gpu_pass *pass);

/* With a pool, it writes only the outputs that the pool reads. */
void gpu_winograd_output(const struct gpu_pass *pass);

void gpu_winograd_input_gradient(const struct gpu_pass *pass);

/* Without the bias. */
void gpu_winograd_weight_gradient(const struct gpu_pass *pass);

#endif
