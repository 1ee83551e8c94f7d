/* SPDX-License-Identifier: MIT */
#ifndef TESTS_BACKENDS_GRAPHS_H
#define TESTS_BACKENDS_GRAPHS_H

/*
 * Random graphs of layers, with the shapes and the sequences at which back ends change their
 * method.
 */
#include "random.h"

#include <nn/nn.h>

enum graph_family {
    GRAPH_DENSE,
    GRAPH_CONV,
    GRAPH_WINOGRAD,
    GRAPH_RESIDUAL,
    GRAPH_JOINS,
    GRAPH_WIDE, /* dense layers and softmaxes of hundreds of values */
    GRAPH_MIXED,
    GRAPH_FAMILIES
};

enum { GRAPH_LAYERS_MAX = 96 };

struct graph_options {
    enum graph_family family;
    bool is_large;  /* has the channels and pixels to fill the tiles of a GPU */
    uint32_t kinds; /* bit k: layers of enum nn_kind k may occur.  Dense layers always may. */
    bool may_round; /* it may have "math": "bf16" */
};

/* The description points into the rest. */
struct drawn_graph {
    struct nn_description description;
    struct nn_layer layers[GRAPH_LAYERS_MAX];
    char names[GRAPH_LAYERS_MAX][4];
};

void graph_draw(struct drawn_graph *out, struct random *random,
                const struct graph_options *options);

#endif
