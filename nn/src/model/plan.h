/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_PLAN_H
#define NN_SRC_PLAN_H

/*
 * How a graph is run: which nodes are done together, and where in one arena each value lies while
 * somebody still needs it.  A function of the graph and the number of samples alone.
 */
#include "../cpu/ops/op.h"

enum { BUFFER_NONE = -1 };

struct plan_step {
    const struct node *node;
    const struct op *op;
    struct tail tail;
    struct nn_shape out;
    int32_t input[2]; /* steps; NODE_SAMPLE, NODE_NONE */
    bool trains;      /* it or something before it has trained weights */
    bool needs_dx[2]; /* something before that input has */
    bool adds_dx[2];  /* a later step has written that gradient already */
    bool fuses_sum;   /* the op itself adds to the gradient by input 0 */

    /* Of residual blocks; see ops/signs.h. */
    bool keeps_signs; /* of the ReLU after its add */
    bool dy_is_gated; /* by the step that completes it ... */
    bool gates_dx;    /* ... which has this set */

    /* The gradient by that input is not copied: it is the step's dy, or a part of it.  Unless it is
     * added to an earlier one, the input's step then has its own dy in that memory. */
    bool hands_on_dy[2];
    size_t dy_skip; /* values of each sample that come before its dy in that memory */
};

/* Where in its dy a step has the gradient that it hands on to input k, in values of each sample. */
size_t plan_dy_part(const struct plan_step *step, int k);

struct plan {
    struct plan_step steps[GRAPH_NODES_MAX];
    uint32_t count;
    int32_t made_by[GRAPH_NODES_MAX]; /* the step that gives a node's output; NODE_SAMPLE */
    uint32_t first_trained;           /* the backward pass ends here */
    bool fuses_last;                  /* the loss computes the final softmax or sigmoid */
};

/* NULL for NN_FLATTEN. */
const struct op *plan_op(enum nn_kind kind);

/* The graph is borrowed.  Unless fused every node but the last softmax has a step of its own. */
void plan_steps(struct plan *out, const struct graph *graph, bool fused);

/* Offsets in floats of what each step needs, for leaves of up to `samples`. */
struct layout {
    size_t y[GRAPH_NODES_MAX], keep[GRAPH_NODES_MAX], signs[GRAPH_NODES_MAX];
    size_t dy[GRAPH_NODES_MAX]; /* gradient by its output; see dy_skip */
    size_t forward[GRAPH_NODES_MAX], backward[GRAPH_NODES_MAX]; /* scratch while it is at work */
    size_t sum[2]
              [GRAPH_NODES_MAX]; /* where its gradient by an input waits to be added to another */
    size_t floats;               /* of the arena */
};

void plan_layout(struct layout *out, const struct plan *plan, size_t samples);

/* For forward passes outside training: sets only y, keep, forward and floats. */
void plan_inference_layout(struct layout *out, const struct plan *plan, size_t samples);

/* Floats that each thread needs beside the arena. */
size_t plan_workspace(const struct plan *plan, size_t samples);

/* Floats that a leaf's values and gradients are written and read, weights aside. */
struct traffic {
    size_t forward, backward;
};

struct traffic plan_traffic(const struct plan *plan, size_t samples);

#endif
