/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_STEP_H
#define LIB_ELASTIC_STEP_H

/*
 * A member's micro-batches of one step.  In a synchronous step they are leaves of the fixed tree
 * (cluster/collective/tree.h), and their gradients are added here as far as they form subtrees.
 */

#include <cluster/proto/elastic.h>
#include <gradwire/elastic.h>

enum { STEP_VECTORS_MAX = TREE_PARTS_MAX };

struct step_shape {
    uint32_t len;      /* samples of the whole step */
    uint32_t leaf_len; /* those at the end may be short, or empty */
    uint32_t leaves;
    struct span share;
    bool adds; /* otherwise the caller of the library does */
    bool avoids_single_samples;
};

/* Starts zeroed, apart from `floats`. */
struct step {
    size_t floats;
    bool is_open;
    struct step_shape shape;
    uint64_t *samples; /* (len): filled by the user */
    size_t samples_cap;
    uint32_t leaf;     /* the next one */
    uint32_t computed; /* samples */
    double counted;    /* by their losses */
    struct loss loss;

    struct span subtrees[TREE_PARTS_MAX];
    size_t subtrees_count;
    size_t finished, depth; /* sums on the stack: of whole subtrees, and in all */
    uint32_t sum_leaves[STEP_VECTORS_MAX];
    float *vectors[STEP_VECTORS_MAX];
};

/* false, here and below: no memory. */
bool step_open(struct step *step, struct step_shape shape);
void step_fini(struct step *step);

/* Where a leaf lies among the step's samples.  The count is 0 if it is empty, or beyond the share.
 */
struct span step_leaf_samples(const struct step_shape *shape, uint32_t leaf);

bool step_has_leaf(const struct step *step);

/* Fills in a COMPUTE task, apart from `step` and `seed`. */
bool step_describe_leaf(struct step *step, struct gradwire_task *task);

/* Takes the result of that task.  false: it is not finite. */
bool step_add_leaf(struct step *step, double loss, double count);

/* After the last leaf: lists the sum of each subtree of the share. */
bool step_list_sums(struct step *step, struct partial parts[TREE_PARTS_MAX]);

bool floats_are_finite(const float *values, size_t count);

#endif
