/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_INFERENCE_PLAN_H
#define NN_SRC_INFERENCE_PLAN_H

/*
 * How inference runs a graph: which loop does each layer, in which form each value lies, and where.
 * A function of the model alone.
 */
#include "../../model/model.h"
#include "value.h"

enum infer_method {
    INFER_DIRECT,   /* a convolution or a dense layer, as products with packed weights */
    INFER_TILED,    /* a convolution by Winograd's algorithm */
    INFER_WINDOW,   /* a pool, or a convolution of each channel alone; without a node, a copy */
    INFER_ACTIVATE, /* an activation of a blocked value */
    INFER_CONCAT,   /* of two blocked values */
    INFER_CONVERT,  /* to another form */
    INFER_OP        /* the op that training uses, on grouped values */
};

/* For a dense or conv node: one of the first three, or INFER_OP if it would not fill the blocks. */
enum infer_method infer_method_of(const struct node *node);

enum { VALUE_NONE = -1, VALUE_SAMPLES = 0 /* the caller's */ };

struct infer_step {
    enum infer_method method;
    const struct node *node;
    int32_t x[2], y; /* values; x[1] is the second operand, or the shortcut */

    const struct op *op; /* of INFER_OP */
    /* An op applies the pool and the activation.  Winograd's tiles cover what the pool reads. */
    struct tail tail;

    /* The first three methods finish their results, as in `struct finish`. */
    const struct node *norm;
    bool rectifies, rectifies_sum;
};

struct infer_value {
    struct value layout;
    size_t at;          /* in an arena for n samples it starts n times this far in */
    uint32_t last_read; /* a step */
};

struct infer_plan {
    struct node *nodes; /* those of the graph, in the order in which they are applied */
    struct infer_step *steps;
    struct infer_value *values;
    uint32_t step_count, value_count;
    int32_t result;       /* a value */
    size_t sample_floats; /* of the arena, for each sample */
};

/* NN_ENOMEM. */
int infer_plan_open(struct infer_plan *plan, const struct nn_model *model);
void infer_plan_close(struct infer_plan *plan);

/* What infer_plan_open allocates. */
size_t infer_plan_bytes(const struct nn_model *model);

#endif
