/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_PACKED_H
#define NN_SRC_PACKED_H

/* The storage of a packed gradient: the model's tensors in order, some of them as factors. */
#include "../model/model.h"

struct packed_tensor {
    float *floats;
    const struct node *factored; /* the dense layer whose factors these are; NULL: plain values */
};

struct nn_packed {
    const struct nn_model *model;
    size_t samples_max;
    size_t samples; /* of the leaf it holds */
    float *floats;
    struct packed_tensor tensors[];
};

/* The weight of a node that has one.  Its other tensors follow, in the table and in memory. */
const struct packed_tensor *packed_weight(const struct nn_packed *packed, const struct node *node);

#endif
