/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_STEP_H
#define LIB_ELASTIC_STEP_H

/*
 * A member's micro-batches of one step.  In a synchronous step they are leaves of the fixed tree
 * (cluster/collective/tree.h), and its share consists of a few subtrees, the parts.  Their sums are
 * formed on a stack: by a caller that has listed its tensors, and otherwise here.
 */

#include "entry.h"
#include "outliers.h"

struct step_shape {
    uint32_t len;      /* samples of the whole step */
    uint32_t leaf_len; /* those at the end may be short, or empty */
    uint32_t leaves;
    struct span share;
    bool is_synchronous;
    bool follows_tree; /* otherwise the share is one part, whose leaves are added in order */
    bool avoids_single_samples;
    bool keeps_gradient; /* its first part has a vector of its own, which no total overwrites */
    bool is_divided;     /* by cost: the share is one leaf, with the first `leaf_len` samples */
};

/* Starts zeroed, apart from the first two.  finished <= depth, and finished <= parts_count. */
struct step {
    const struct buckets *buckets;
    const struct outliers *outliers;
    bool is_open;
    struct step_shape shape;
    uint64_t *samples; /* (len): filled by the user */
    size_t samples_cap;
    uint32_t leaf;     /* the next one */
    uint32_t computed; /* samples */
    double counted;    /* by their losses */
    struct loss loss;

    struct span parts[TREE_PARTS_MAX];
    uint32_t parts_count;
    uint32_t finished, depth; /* sums on the stack: of whole parts, and in all */
    uint32_t sum_leaves[TREE_PARTS_MAX];
    struct block *stack[TREE_PARTS_MAX]; /* if they are added here: those after the finished ones */

    struct block *entry; /* NULL: nothing is sent */
    /* Where the parts are sent from.  The first is in the entry, unless the shape keeps it. */
    struct block *sent[TREE_PARTS_MAX];
    size_t head_len;
    size_t ready;       /* buckets, in their turn, of which all parts are there */
    uint32_t next_part; /* of the bucket after those */
    float largest;      /* magnitude in them */
};

/* With the lock.  Takes the reference to `entry`, which has space for a total after `head_len`
 * bytes, or is NULL if the sums are not sent.  false, here and below: no memory. */
bool step_open(struct step *step, struct step_shape shape, struct block *entry, size_t head_len);

/* With the lock.  Gives up the block of the entry. */
void step_close(struct step *step);
void step_fini(struct step *step);

/* Where a leaf lies among the step's samples.  The count is 0 if it is empty, or beyond the share.
 */
struct span step_leaf_samples(const struct step_shape *shape, uint32_t leaf);

/* Before the first leaf: makes the first `len` samples the whole share, as leaf number `leaf`. */
void step_set_share(struct step *step, uint32_t leaf, uint32_t len);

bool step_has_leaf(const struct step *step);

bool step_is_last_leaf(const struct step *step);

/* Fills in a COMPUTE task, apart from `step` and `seed`. */
bool step_describe_leaf(struct step *step, struct gradwire_task *task);

/* Takes the result of that task.  false: it is not finite. */
bool step_add_leaf(struct step *step, double loss, double count);

/* Drops what has been computed, and the remaining leaves. */
void step_abandon_leaves(struct step *step);

/* The sum of a step that is not sent; NULL: the caller has it. */
float *step_own_sum(const struct step *step);

/* After the last leaf, and until all buckets are ready: fills in a GET_GRADIENT task.  false: none
 * is needed for the next bucket, so call step_take_bucket at once. */
bool step_describe_bucket(const struct step *step, struct gradwire_task *task);

/* false: it is not finite. */
bool step_take_bucket(struct step *step);

/* During the last leaf: makes the buckets of parameters from float `first` on ready, as far as they
 * are finite.  Returns the part of the parameters that is ready. */
double step_take_early(struct step *step, size_t first);

/* Undoes that. */
void step_retract(struct step *step);

/* Of the buckets that are ready, as in outliers.h.  `count` is that of an unfinished leaf, or 0. */
double step_peak(const struct step *step, double count);

/* With the lock, while no step is open: a vector for decoding a total.  NULL: no memory. */
float *step_spare_vector(struct step *step);

void step_list_parts(const struct step *step, struct partial parts[TREE_PARTS_MAX]);

#endif
