/* SPDX-License-Identifier: MIT */
#include "op.h"

static const struct op *const ops[NN_KINDS] = {
    [NN_DENSE] = &op_dense,           [NN_CONV] = &op_conv,
    [NN_MAX_POOL] = &op_max_pool,     [NN_AVG_POOL] = &op_avg_pool,
    [NN_GLOBAL_POOL] = &op_avg_pool,  [NN_RELU] = &op_pointwise,
    [NN_LEAKY_RELU] = &op_pointwise,  [NN_SIGMOID] = &op_pointwise,
    [NN_TANH] = &op_pointwise,        [NN_GELU] = &op_curved,
    [NN_SILU] = &op_curved,           [NN_SOFTMAX] = &op_softmax,
    [NN_DROPOUT] = &op_dropout,       [NN_BATCH_NORM] = &op_batch_norm,
    [NN_LAYER_NORM] = &op_layer_norm, [NN_ADD] = &op_add,
    [NN_CONCAT] = &op_concat,         [NN_NORMALIZE] = &op_normalize,
};

const struct op *op_of(const struct node *node)
{
    return ops[node->layer.kind];
}
