/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_OP_H
#define NN_SRC_OP_H

/*
 * What a kind of layer can do.
 *
 * DESIGN: all activations are (values, count): the samples of the leaf lie side by side.  So
 * whatever a layer does to one value it does to a row of samples, and every loop is a vector loop
 * whatever the shape of the layer; only where a leaf is a single sample must convolutions find
 * their vectors along the width of the image.  An image value is (channel, y, x), in this order.
 *
 * An op is a pure function of what the pass points to.  Its bits depend on the count of samples,
 * never on addresses, threads or what ran before.
 */
#include "../../model/orders.h"
#include "../../model/plan.h"

struct op_pass {
    const struct node *node;
    struct tail tail;
    size_t count; /* samples */
    const struct nn_batch *batch;
    bool training;
    const float *weights;          /* the model's whole vector; of a frozen node, its constants */
    const float *x[2];             /* (in, count) of each input */
    float *y;                      /* (out of the tail, count) */
    float *keep;                   /* from forward to backward, op.keep floats */
    float *scratch;                /* for the length of one call, op.scratch floats */
    float *workspace;              /* likewise, op.workspace floats; every thread has its own */
    const struct nn_pool *threads; /* or NULL */

    /* Backward. */
    float *grad;     /* the whole gradient vector; the op writes the sums for its trained tensors */
    float *dy;       /* gradient by y; is changed only to undo the tail */
    float *dx[2];    /* written whole; NULL: nobody needs it.  Of a join, may be its part of dy */
    float *dx_total; /* not NULL: a convolution without stride adds dx[0] here, and clobbers that */

    /* Of a ReLU after a norm and an add (signs.h).  Either may be NULL. */
    uint8_t *signs;         /* of y: written in training, and read by backward instead of y */
    bool dy_is_gated;       /* dy has gone back through that ReLU already */
    const uint8_t *x_signs; /* of x[0]: a convolution gates the complete gradient by it */
};

/* What backward reads beside dy, keep and the weights. */
enum { OP_READS_X = 1, OP_READS_Y = 2 };

/* Floats of scratch that leave the cache: a pass writes them, and reads them again. */
struct spill {
    size_t forward, backward;
    size_t dx; /* backward too, where the gradient by the input is wanted */
};

struct op {
    unsigned reads;

    /* Floats for so many samples; may be NULL: none. */
    size_t (*keep)(const struct node *node, const struct tail *tail, size_t count);
    size_t (*scratch)(const struct node *node, const struct tail *tail, size_t count);
    size_t (*workspace)(const struct node *node, const struct tail *tail, size_t count);
    struct spill (*spill)(const struct node *node, const struct tail *tail, size_t count);

    void (*forward)(const struct op_pass *pass);

    /* False: something that was written into grad is not finite. */
    bool (*backward)(const struct op_pass *pass);
};

extern const struct op op_dense, op_conv, op_max_pool, op_avg_pool, op_pointwise, op_curved,
    op_softmax, op_dropout, op_batch_norm, op_layer_norm, op_normalize, op_add, op_concat;

/* NULL for a flatten, which the plan leaves out. */
const struct op *op_of(const struct node *node);

/* y = activation(x), for a node that is one; y may be x. */
void op_activate(const struct node *node, float *y, const float *x, size_t count);

/* y = activation(y), dy = dy activation'(y): for an op's own output, tile by tile if it likes. */
void tail_forward(const struct tail *tail, float *y, size_t count);
void tail_backward(const struct tail *tail, const float *y, float *dy, size_t count);

/* The scratch of a softmax or a layer norm: two sums for each sample. */
static inline size_t op_sums_scratch(const struct node *node, const struct tail *tail, size_t count)
{
    (void)tail;
    return 2 * count * (has_partial_sums(node) ? PARTIAL_SUMS : 1);
}

/* Are dy and x of a dense or conv node so small that its gradient must be finite? */
bool op_gradient_is_bounded(const struct op_pass *pass);

/* What backward of a dense or conv node returns: looks at the gradient or at dy and x, whichever is
 * less. */
bool op_gradient_is_finite(const struct op_pass *pass);

#endif
