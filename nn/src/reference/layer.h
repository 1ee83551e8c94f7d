/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_REFERENCE_LAYER_H
#define NN_SRC_REFERENCE_LAYER_H

/*
 * One layer at work on one leaf.  Arrays are (values, count): value v of sample s is at
 * v * count + s, and the values of an image are (channel, y, x).  A backward pass keeps nothing
 * from the forward pass but x and y, and computes again whatever else it needs.
 */
#include "../model/graph.h"

#include <assert.h>

struct layer_pass {
    const struct node *node;
    const struct node *pool; /* the max pool that is fused with a convolution, or NULL */
    const struct nn_batch *batch;
    size_t count; /* samples */
    size_t
        floats; /* of y.  An activation that follows a fused pool has fewer than its node says. */
    bool is_training;
    const float *weights; /* the vector in which node->at lies */
    const float *x[2];
    float *y; /* starts as +0 */

    /* Backward. */
    const float *dy;
    float *dx[2]; /* start as +0 */
    float *grad;  /* the whole vector; NULL if the node is frozen */
};

struct layer {
    void (*forward)(const struct layer_pass *pass);
    void (*backward)(const struct layer_pass *pass);
};

extern const struct layer reference_dense, reference_conv, reference_max_pool, reference_avg_pool,
    reference_activation, reference_softmax, reference_dropout, reference_batch_norm,
    reference_layer_norm, reference_normalize, reference_add, reference_concat;

/* +0 if the layer has none. */
static inline float bias_of(const struct layer_pass *pass, size_t idx)
{
    return pass->node->layer.no_bias ? 0.0f : pass->weights[pass->node->at.bias + idx];
}

static inline bool trains_bias(const struct layer_pass *pass)
{
    return pass->grad != NULL && !pass->node->layer.no_bias;
}

/* Free them with nn_floats_free. */
static inline float *zeros(size_t count)
{
    float *floats = nn_floats(count);

    assert(floats != NULL);
    return floats;
}

#endif
