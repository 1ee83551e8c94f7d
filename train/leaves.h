/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_LEAVES_H
#define TRAIN_LEAVES_H

/*
 * Computes leaves on the CPU: the gradient sums of the subtrees of a share, and test leaves.
 * Sums are added in tree order, so the bits depend neither on the number of threads nor on timing.
 *
 * One caller at a time.  Only leaves_open and leaves_reserve allocate.
 */

#include <cluster/util/budget.h>
#include <train/step_threads.h>
#include <train/work.h>

/* The threads that are wanted, and the memory of each.  It does not need the data yet. */
struct demand leaves_demand(const struct leaves_config *config, uint64_t test_samples);

struct leaves; /* opaque */

/* Negative nn_err; `error` says what was asked for. */
int leaves_open(struct leaves **out, const struct leaves_config *config, struct nn_error *error);
void leaves_free(struct leaves *leaves);

const struct leaves_config *leaves_config(const struct leaves *leaves);

struct step_threads *leaves_threads(struct leaves *leaves);

/* Takes and keeps the memory for this work; that for a whole batch also serves smaller whole
 * batches.  Abandons unfinished work.  NN_ENOMEM. */
int leaves_reserve(struct leaves *leaves, const struct leaves_work *work);

/* Starts reserved work.  grads: a vector for each subtree of the span, as in tree_parts. */
void leaves_begin(struct leaves *leaves, const struct leaves_work *work, float *const *grads);

/* Finishes the vectors from `first`, the start of a tensor's row, to their end, and does not touch
 * that range again.  The call with first = 0 is the last, and fills one sum for each subtree. */
void leaves_advance(struct leaves *leaves, size_t first, struct leaves_sum *sums);

void leaves_evaluate(struct leaves *leaves, const struct test_work *work);

#endif
