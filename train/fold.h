/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_FOLD_H
#define TRAIN_FOLD_H

/*
 * Adds the packed gradients of a group of consecutive leaves to the sums of their subtrees, in tree
 * order, one cache-sized tile at a time.  Groups are folded from left to right.
 */

#include <cluster/collective/tree.h>
#include <train/buckets.h>

enum { FOLD_DEPTH_MAX = 13 };

struct fold {
    const struct nn_model *model;
    struct span parts[TREE_PARTS_MAX]; /* the subtrees */
    float *sums[TREE_PARTS_MAX];       /* a vector for each */
    size_t parts_count;
    float *carries[FOLD_DEPTH_MAX]; /* vectors for partial sums that wait for a later group */
    struct span group;
    struct nn_packed **packed; /* (group.count) */
    struct vector_range range; /* to fold: whole rows of tensors */
};

/* Carries needed when a group ends just before this leaf. */
uint32_t fold_carries(const struct fold *fold, uint32_t leaf);

/* Floats of one thread's stack, for subtrees of up to so many leaves. */
size_t fold_stack_size(uint32_t leaves);

/* Folds one of `parts` about equal parts of the range.  Different parts may run at the same time.
 */
void fold_run(const struct fold *fold, uint32_t part, uint32_t parts, float *stack);

#endif
