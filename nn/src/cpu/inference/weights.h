/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_INFERENCE_WEIGHTS_H
#define NN_SRC_INFERENCE_WEIGHTS_H

/*
 * The weights of a model in the order in which the loops of kernels/blocked.h read them.  A *panel*
 * is the units that one product computes: as many blocks of one group as fit into the registers.
 */
#include "plan.h"

struct panel {
    size_t unit, blocks; /* its first unit; its width */
    size_t group;
};

size_t infer_panels(const struct node *node);
struct panel infer_panel(const struct node *node, size_t idx);

/* Are the kernels of an INFER_TILED node transformed once?  They then take four times the memory,
 * and with few tiles and many kernels, reading that is slower than transforming them again. */
bool infer_stores_points(const struct node *node);

/* Of one node.  A panel's weights start at its first unit times the floats that a unit has. */
struct node_weights {
    /* INFER_DIRECT: (panels, terms, units of the panel).  Stored points: (panels, POINTS, channels,
     * units of the panel).  Other kernels: (blocks, terms, BLOCK).  A norm: see struct finish. */
    float *packed;
    float *bias; /* in whole blocks; zeros if the layer has none */
    size_t *at;  /* of each term of a product, from the corner of its window */
};

struct infer_weights {
    struct node_weights *nodes;
    float *floats;
    size_t *offsets;
};

/* NN_ENOMEM. */
int infer_weights_open(struct infer_weights *weights, const struct nn_model *model,
                       const struct infer_plan *plan, const float *from);
void infer_weights_close(struct infer_weights *weights);

/* What infer_weights_open allocates. */
size_t infer_weights_bytes(const struct nn_model *model);

#endif
