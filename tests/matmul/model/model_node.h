/* SPDX-License-Identifier: MIT */
#ifndef TESTS_MATMUL_MODEL_MODEL_NODE_H
#define TESTS_MATMUL_MODEL_MODEL_NODE_H

/*
 * A node that answers the coordinator's messages with the right timing and lengths, but holds no
 * panels and computes nothing.  It passes a panel on in as many bytes as it has come in.
 *
 * A search's rows are taken to be in random order.  The number of matches that beat a bound then
 * depends only on how many columns that bound has seen, so that count travels as the bound.
 */

#include "fabric.h"

#include <sys/queue.h>

/* It computes ordered products and searches. */
struct model_device {
    double speed;     /* of its arithmetic, over that of the node's CPU; 0: there is none */
    double byte_ns;   /* of a thread, for each byte of a slice's panels: the bus, and rounding */
    double launch_ns; /* likewise, for each slice */
};

/* The caller fills in the first group, and zeroes the rest. */
struct model_node {
    struct fabric *fabric;
    uint32_t idx;
    struct node_plan plan; /* its cost_ns may change during the run */
    double integer_speed;  /* as in struct model_costs, but never 0 */
    struct model_device device;
    double jitter;
    uint64_t random;

    uint64_t run_id;
    struct model_panel *slots;
    uint32_t slots_count;
    TAILQ_HEAD(, model_tile) tiles;    /* oldest first */
    TAILQ_HEAD(, model_pull) pulls;    /* of other nodes, for panels that are not complete here */
    float seen[MATCH_BOUNDS_NONE + 1]; /* the first bound in each slot */
    bool is_computing;
    uint64_t device_slices;
};

/* Sends JOIN. */
void model_node_open(struct model_node *node);
void model_node_close(struct model_node *node);

void model_node_lose_device(struct model_node *node);

/* Takes AT_NODE, AT_PULLED or AT_COMPUTED. */
void model_node_on_happening(struct model_node *node, const struct happening *happening);

/* Takes the PULL that a different node has received. */
void model_node_on_request(struct model_node *source, const struct happening *pull);

#endif
