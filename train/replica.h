/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_REPLICA_H
#define TRAIN_REPLICA_H

/*
 * One node's copy of the training state, and the arithmetic on it: the gradient of a share of the
 * leaves, bucket by bucket, the optimizer step, and evaluation.  Knows no network.
 *
 * One thread calls at a time.  Other threads may read and write the buckets that replica_compute
 * has finished while it works on later ones.
 */

#include <train/buckets.h>
#include <train/leaves.h>

struct replica_config {
    struct leaves_config leaves;
    struct nn_optim update; /* applied to the sum of a step; in rounds, the outer optimizer */
    bool keeps_best;        /* the state has a vector for the best weights */
};

struct replica; /* opaque */

/* The state starts as zeros.  Negative nn_err, with one line in `error`. */
int replica_open(struct replica **out, const struct replica_config *config, struct nn_error *error);
void replica_free(struct replica *replica);

/* Weights, the optimizer's vectors, then the best weights if kept: one array without gaps. */
float *replica_state(struct replica *replica);

/* For work that is not a step of the replica, between such steps. */
struct leaves *replica_leaves(struct replica *replica);

const struct step_threads *replica_threads(const struct replica *replica);

/* The buckets cover the vector once, in the order in which the backward pass finishes them.  They
 * depend on the model and the strategy alone, so all nodes agree.  Returns their number. */
uint32_t replica_buckets(const struct replica *replica, struct vector_range out[BUCKETS_MAX]);

/* The vector for one subtree of the share, counted in the order of tree_parts.  That of part 0
 * always exists; the others once replica_compute has needed them. */
float *replica_gradient(const struct replica *replica, size_t part);

struct replica_work {
    uint64_t step;
    struct span share; /* leaves, or the virtual workers of a round; may be empty */
    bool overlap;      /* finish buckets early; otherwise take the order that is fastest overall */
    uint64_t *hash;    /* not NULL: bucket 0 also hashes the weights, on a thread of its own */
};

/* Finishes one bucket of every subtree of the share.  Call it for bucket 0, 1, ... in order; bucket
 * 0 abandons an unfinished step.  The last call fills `sums`, one for each subtree.  Every sample
 * must be held.  NN_ENOMEM, from bucket 0 only. */
int replica_compute(struct replica *replica, const struct replica_work *work, uint32_t bucket,
                    struct leaves_sum sums[TREE_PARTS_MAX]);

/* Applies the optimizer to the step's total, which is in the gradient of part 0 and is destroyed.
 * false: the new weights were not finite.  The weights, but not the optimizer's state, are then as
 * before, and `bad` names the first such tensor. */
bool replica_apply(struct replica *replica, uint64_t step, char bad[NN_NAME_MAX]);

/* Of the weights. */
uint64_t replica_hash(const struct replica *replica);

/* Test leaves span.first ...: one result each.  Abandons an unfinished step. */
void replica_evaluate(struct replica *replica, struct span span, struct nn_result *results);

/* Computes one synthetic leaf on each chosen thread, but at most one batch, for the caller to time.
 * Needs no samples, leaves the state alone, overwrites the gradient and abandons an unfinished
 * step. */
void replica_rehearse(struct replica *replica);

#endif
