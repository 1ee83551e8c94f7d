/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: a run picks a node, and runs it right after those that it waits for, which is as early as
 * its edges allow.  Every other run picks the nodes from the last to the first, and the runs
 * between them pick at random.
 */
#include "graph.h"

#include "base.h"

#include <stdlib.h>

struct graph_node {
    struct host_launch launch;
    struct graph *graph;
    struct graph_node **after;
    uint32_t after_count;
    uint64_t runs;
};

struct graph {
    struct graph_node **nodes;
    uint32_t count;
    uint32_t references;
    uint64_t runs;
};

struct graph *graph_open(void)
{
    struct graph *graph = allocate_or_die(1, sizeof *graph);

    graph->references = 1;
    return graph;
}

void graph_retain(struct graph *graph)
{
    graph->references++;
}

void graph_release(struct graph *graph)
{
    if (--graph->references > 0)
        return;
    for (uint32_t i = 0; i < graph->count; i++) {
        free(graph->nodes[i]->after);
        free(graph->nodes[i]);
    }
    free(graph->nodes);
    free(graph);
}

static void append(struct graph_node ***list, uint32_t *count, struct graph_node *node)
{
    struct graph_node **longer = realloc(*list, (*count + 1) * sizeof(struct graph_node *));

    if (!longer)
        die("not enough memory");
    longer[(*count)++] = node;
    *list = longer;
}

struct graph_node *graph_add(struct graph *graph, const struct host_launch *launch)
{
    struct graph_node *node = allocate_or_die(1, sizeof *node);

    node->launch = *launch;
    node->graph = graph;
    append(&graph->nodes, &graph->count, node);
    return node;
}

void graph_add_edge(struct graph_node *earlier, struct graph_node *later)
{
    if (!earlier || earlier->graph != later->graph)
        die("%s waits for a node that is not in its graph", later->launch.kernel->name);
    for (uint32_t i = 0; i < later->after_count; i++)
        if (later->after[i] == earlier)
            die("%s has the same edge twice", later->launch.kernel->name);
    append(&later->after, &later->after_count, earlier);
}

/* The i-th pick among `count` nodes, backwards from `first`. */
static uint32_t pick(uint32_t first, uint32_t i, uint32_t count)
{
    return (first + count - i) % count;
}

static void run_nodes(const struct graph *graph, struct graph_node *const *nodes, uint32_t count,
                      enum arithmetic arithmetic)
{
    const uint32_t first = graph->runs % 2 ? count - 1 : random_below(count);

    for (uint32_t i = 0; i < count; i++) {
        struct graph_node *node = nodes[pick(first, i, count)];

        if (node->runs == graph->runs)
            continue;
        node->runs = graph->runs;
        run_nodes(graph, node->after, node->after_count, arithmetic);
        launch_run(&node->launch, arithmetic);
    }
}

void graph_run(struct graph *graph, enum arithmetic arithmetic)
{
    graph->runs++;
    run_nodes(graph, graph->nodes, graph->count, arithmetic);
}
