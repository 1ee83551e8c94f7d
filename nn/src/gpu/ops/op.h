/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_OP_H
#define NN_SRC_GPU_OP_H

/*
 * What a kind of layer can do on a device: it records launches.  A step of the plan becomes up to
 * four stages, in the plan's order: its node, a pool, a norm and a last pool.  Activations and a
 * norm's add belong to the stage before them.
 *
 * Activations are (values, columns); see struct columns.  A stage applies its last activation
 * itself, but never takes dy back through it.  The kernel that completes dy has done that.
 */
#include "../../model/plan.h"
#include "../recorder.h"

/* The gradient by one input of a stage. */
struct gpu_gradient {
    struct region region; /* none: it is not needed */
    bool adds;
    const struct node *gate; /* the activation that gave the input, if this completes the sum */
    struct region input;
};

struct gpu_pass {
    struct recorder *recorder;
    const struct node *node;
    const struct node *activation; /* of its output, or NULL.  A pointwise node is its own */
    const struct node *pool;       /* of a convolution: the plain pool in its tail, or NULL */
    /* Of a batch norm: x[1] is added to its output, which first goes through `before_add`. */
    bool has_add;
    const struct node *before_add;

    struct columns columns;
    bool is_training;
    struct region header; /* a struct step_header */
    struct region ids;    /* (columns) of uint64_t */
    uint64_t seed;

    struct region weights; /* the model's whole vector; of a frozen node, its constants */
    struct region x[2], y;
    struct region keep; /* from forward to backward */

    /* Backward. */
    struct region dy; /* may be overwritten */
    struct gpu_gradient dx[2];
    struct region gradient; /* the whole vector, for the sum over all leaves */
};

struct gpu_op {
    /* Floats.  It may be NULL, and sees neither the recorder nor any region. */
    uint64_t (*keep)(const struct gpu_pass *pass);
    void (*forward)(const struct gpu_pass *pass);
    /* Writes each dx that is needed, dx[0] first, and the gradients of a trained node's tensors. */
    void (*backward)(const struct gpu_pass *pass);
};

extern const struct gpu_op gpu_dense, gpu_conv, gpu_max_pool, gpu_avg_pool, gpu_pointwise,
    gpu_curved, gpu_softmax, gpu_dropout, gpu_batch_norm, gpu_layer_norm, gpu_normalize, gpu_add,
    gpu_concat;

/* ---------- for the ops ---------- */

/* Leaves of so many samples, as closely as their alignment allows. */
struct columns gpu_columns(uint64_t leaves, uint64_t leaf, uint64_t last_leaf);

/* `node` may be NULL. */
struct activation gpu_activation(const struct node *node);

/* Notes its regions for the next launch. */
struct gradient_target gpu_target(struct recorder *recorder, const struct gpu_gradient *gradient);

/* Notes a tensor of pass->weights for the next launch. */
place gpu_reads_tensor(const struct gpu_pass *pass, size_t offset, size_t count);

/* The same for the tensors of a dense or conv node.  A bias that it lacks is place 0. */
place gpu_reads_weight(const struct gpu_pass *pass);
place gpu_reads_bias(const struct gpu_pass *pass);

/* Memory for (leaves, count) gradients that are then given to gpu_add_parts.  A lone leaf's is in
 * pass->gradient already. */
struct region gpu_leaf_parts(const struct gpu_pass *pass, size_t offset, size_t count);

/* Adds the starts of `part_count` equal parts as the tree of leaves.  `sum` may be the first. */
void gpu_add_vectors(struct recorder *recorder, struct region parts, uint32_t part_count,
                     struct region sum);

/* Adds parts (part_count, count) as the tree of leaves, into pass->gradient from `offset` on. */
void gpu_add_parts(const struct gpu_pass *pass, struct region parts, uint32_t part_count,
                   size_t offset);

/* ---------- the loss ---------- */

/* Of one column. */
struct gpu_score {
    double loss;
    uint32_t is_correct;
    uint32_t unused;
};

struct gpu_loss_pass {
    struct recorder *recorder;
    struct nn_loss loss;
    struct columns columns;
    uint32_t classes;
    struct region outputs;       /* (classes, columns) */
    struct region labels;        /* (columns) of uint32_t, each below `classes`; or none */
    struct region targets;       /* (classes, columns) instead of labels; or none */
    struct region class_weights; /* as in struct loss_input; or none */
    struct region scores;        /* gets (columns) of struct gpu_score */
    struct gpu_gradient delta;   /* by the outputs; its region is none in an evaluation */
};

void gpu_loss(const struct gpu_loss_pass *pass);

#endif
