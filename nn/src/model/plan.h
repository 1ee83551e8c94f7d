/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_PLAN_H
#define NN_SRC_PLAN_H

/*
 * How a graph is run on any device: which nodes are done together, and which gradients are needed.
 * A function of the graph alone.  Steps run forward in their order and backward in reverse, so a
 * value that several steps read gets their gradients added from the last reader to the first.
 * The order of the sums within a step is in orders.h.
 */
#include "graph.h"

/* The layers that the plan has fused with a node, in the order in which they run.  Any may be NULL.
 * A max pool commutes with an activation, which never falls, so it can always come first. */
struct tail {
    const struct node *pool, *norm; /* after a convolution */
    const struct node *activation;
    const struct node *add, *add_activation; /* after a batch norm; its other operand is input 1 */
    const struct node *last_pool;            /* any max pool, after a batch norm without an add */
};

struct plan_step {
    const struct node *node;
    struct tail tail;
    struct nn_shape out;
    int32_t input[2]; /* steps; NODE_SAMPLE, NODE_NONE */
    bool trains;      /* it or something before it has trained weights */
    bool needs_dx[2]; /* something before that input has */
    bool adds_dx[2];  /* a later step has written that gradient already */
};

struct plan {
    struct plan_step steps[GRAPH_NODES_MAX];
    uint32_t count;
    int32_t made_by[GRAPH_NODES_MAX]; /* the step that gives a node's output; NODE_SAMPLE */
    uint32_t first_trained;           /* the backward pass ends here */
    bool fuses_last;                  /* the loss computes the final softmax or sigmoid */
    bool is_fused;                    /* steps may have tails */
};

/* Is the step's node a batch norm, or is there one in its tail? */
bool plan_has_batch_norm(const struct plan_step *step);

/* The graph is borrowed.  Unless fused every node but the last softmax has a step of its own. */
void plan_steps(struct plan *out, const struct graph *graph, bool fused);

#endif
