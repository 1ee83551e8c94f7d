/* SPDX-License-Identifier: MIT */
#include <cluster/proto/ops/op.h>

const struct shape_op shape_op_product = {.has_factors = true, .has_slices = true};
