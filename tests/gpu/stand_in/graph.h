/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_GRAPH_H
#define TESTS_GPU_GRAPH_H

/* Launches and their edges.  They run in orders that bring out a missing edge. */
#include "launch.h"

struct graph;
struct graph_node;

struct graph *graph_open(void);

/* The graph lasts until each graph_open and graph_retain has had its graph_release. */
void graph_retain(struct graph *graph);
void graph_release(struct graph *graph);

struct graph_node *graph_add(struct graph *graph, const struct host_launch *launch);
void graph_add_edge(struct graph_node *earlier, struct graph_node *later);

void graph_run(struct graph *graph, enum arithmetic arithmetic);

#endif
