/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_LEAVES_H
#define TRAIN_LEAVES_H

/*
 * Computes leaves: the gradient sums of the subtrees of a share, and the evaluation of test leaves.
 * Sums are added in tree order, so the bits depend neither on the number of threads nor on timing.
 *
 * One caller at a time.  Only leaves_open and leaves_reserve allocate.
 */

#include <cluster/collective/tree.h>
#include <cluster/proto/body.h>
#include <cluster/schedule/schedule.h>
#include <cluster/util/budget.h>
#include <nn/nn.h>
#include <train/step_threads.h>

struct leaves_config {
    const struct nn_model *model; /* this and the data are borrowed until leaves_free */
    const struct nn_dataset *train;
    const struct nn_dataset *test;
    struct schedule schedule;
    struct nn_normalize normalize;
    struct body_augment augment;
    struct nn_optim optim; /* of local steps, when the schedule goes in rounds */
    uint64_t seed;
    uint32_t threads;
    bool tunes_threads; /* steps use fewer threads if that is faster */
};

/* The threads that are wanted, and the memory of each.  It does not need the data yet. */
struct demand leaves_demand(const struct leaves_config *config, uint64_t test_samples);

struct leaves; /* opaque */

/* Negative nn_err; `error` says what was asked for. */
int leaves_open(struct leaves **out, const struct leaves_config *config, struct nn_error *error);
void leaves_free(struct leaves *leaves);

struct leaves_sum {
    double loss;      /* summed in tree order */
    uint64_t samples; /* of the subtree */
    uint64_t correct; /* predicted right, before the step */
    bool finite;      /* loss and gradient of every leaf are, all along */
    uint64_t bad;     /* !finite: the first leaf, or virtual worker, whose are not, and above its 32
                       * bits     the layer to blame, counted from 1; 0: none */
};

const struct leaves_config *leaves_config(const struct leaves *leaves);

struct step_threads *leaves_threads(struct leaves *leaves);

/* left += right, which comes after it in the tree. */
void leaves_sum_add(struct leaves_sum *left, const struct leaves_sum *right);

/* Some of one batch: the pieces `span` of its tree, at least one. */
struct leaves_work {
    const float *weights;
    uint64_t step; /* of the run; in rounds the worker's own */
    uint32_t epoch;
    struct slice batch;
    struct span span;
    bool overlap;   /* pause backward passes between calls of leaves_advance */
    bool synthetic; /* compute on invented values instead of samples */
};

/* Takes and keeps the memory for this work; that for a whole batch also serves smaller whole
 * batches.  Abandons unfinished work.  NN_ENOMEM. */
int leaves_reserve(struct leaves *leaves, const struct leaves_work *work);

/* Starts reserved work.  grads: a vector for each subtree of the span, as in tree_parts. */
void leaves_begin(struct leaves *leaves, const struct leaves_work *work, float *const *grads);

/* Finishes the vectors from `first`, the start of a tensor's row, to their end, and does not touch
 * that range again.  The call with first = 0 is the last, and fills one sum for each subtree. */
void leaves_advance(struct leaves *leaves, size_t first, struct leaves_sum *sums);

/* The gradient of all of work.batch, in one call.  Adds to `sum`, but of `bad` only the layer.
 * NN_ENOMEM. */
int leaves_gradient(struct leaves *leaves, struct leaves_work work, float *grad,
                    struct leaves_sum *sum);

/* From now on leaves_evaluate leaves here what the model gives: (test samples, outputs). */
void leaves_keep_outputs(struct leaves *leaves, float *outputs);

/* Test leaves span.first ...: one result each. */
void leaves_evaluate(struct leaves *leaves, const float *weights, struct span span,
                     struct nn_result *results);

#endif
