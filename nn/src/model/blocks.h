/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_BLOCKS_H
#define NN_SRC_BLOCKS_H

/* Expands the named blocks of a model's JSON into a flat list of layers. */
#include "graph.h"

struct json_t;

enum { BLOCKS_PLACE_MAX = 56 };

struct expansion {
    struct json_t *layers; /* with parameters and full names filled in */
    struct wiring wiring;
    char places[GRAPH_NODES_MAX]
               [BLOCKS_PLACE_MAX]; /* where each is written: "blocks.a.layers[2]" */
    struct json_t *uses; /* for each, text that tells which use of its block it came from */
};

/* The caller releases out->layers and out->uses, also on failure. */
int blocks_expand(struct expansion *out, struct json_t *model, struct nn_error *error);

/* Makes an error about "layers[N]" of the flat list name the place that the user wrote. */
void blocks_locate(const struct expansion *expansion, struct nn_error *error);

#endif
