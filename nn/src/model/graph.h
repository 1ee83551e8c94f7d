/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GRAPH_H
#define NN_SRC_GRAPH_H

/*
 * The layers of a model as nodes in one array, in the order of the description: each reads nodes
 * before it.  Names are resolved to numbers here, defaults filled in, shapes and places of tensors
 * known.
 */
#include "nn/nn.h"

enum { GRAPH_NODES_MAX = NN_LAYERS_MAX, GRAPH_VALUES_MAX = 1 << 24, GRAPH_UNITS_MAX = 65536 };

enum { NODE_SAMPLE = -1, NODE_NONE = -2 };

/* Offsets of a node's tensors, in floats from the start of the vector, or of the constants if the
 * node is frozen. */
struct places {
    size_t weight, bias;   /* dense, conv; scale and shift of a norm */
    size_t mean, variance; /* batch norm's running statistics */
};

struct node {
    struct nn_layer layer; /* name, from and with are NULL */
    int32_t input[2];      /* nodes, or NODE_SAMPLE; the second is NODE_NONE for most */
    struct nn_shape in;    /* of input[0] */
    struct nn_shape out;
    struct places at;
    uint32_t idx;              /* its place in the list */
    bool frozen;               /* it has weights, but does not train them */
    bool fast_math, bf16_math; /* as in the description */
};

struct graph {
    struct node nodes[GRAPH_NODES_MAX];
    uint32_t count;
    struct nn_shape input;
    struct nn_loss loss;
};

/* The inputs of every layer, when its `from` and `with` have been resolved already. */
struct wiring {
    int32_t input[GRAPH_NODES_MAX][2];
};

/* wiring may be NULL. */
int graph_build(struct graph *out, const struct nn_description *description,
                const struct wiring *wiring, struct nn_error *error);

size_t shape_size(struct nn_shape shape);

bool node_has_weight(const struct node *node);
bool node_is_trained(const struct node *node); /* it has weights and is not frozen */

/* The same places in a vector that lacks `skipped` floats before them. */
struct places places_from(struct places at, size_t skipped);

/* Does the window of a conv node skip pixels? */
bool node_has_stride(const struct node *node);

/* Values that one output of a dense or conv node reads. */
size_t node_fan_in(const struct node *node);

/* Of one sample forward: products and convolutions alone. */
double node_flops(const struct node *node);

/* "conv", "max_pool": as in a description. */
const char *kind_name(enum nn_kind kind);

/* Works on each value alone, and its derivative follows from its output: it can be done with the
 * output of the node before while that is in the cache. */
bool kind_is_pointwise(enum nn_kind kind);

#endif
