/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_ROUNDS_H
#define TRAIN_ROUNDS_H

/*
 * Rounds of a run that averages: what its virtual workers come to.
 *
 * In a round each worker begins with the weights of the round and an optimiser whose state is zero,
 * and takes its local steps over its own samples.  Its *way* is the weights it began with minus
 * those it ended with, times the number of its samples.  The sum of all ways, divided by the number
 * of all samples, is what separates the weights of the round from the average of the workers'
 * weights by samples: so ways are summed in tree order and applied like gradients.
 *
 * DESIGN: differences are summed, not weights, because they are small: their rounding errors are
 * 2^-24 of a difference and not of a weight, and a worker that does not move leaves the weights
 * exactly as they were.  A worker is a pure function of the weights, its samples and the number of
 * its first local step, so whoever computes it comes to the same bits.  That is why the optimiser's
 * state begins anew: it would have to travel with the weights, two or three times the bytes.
 */

#include <train/local_steps.h>

struct rounds; /* the weights on their way, their optimiser state, sums that wait; opaque */

/* NULL when the schedule has none.  The back ends are borrowed.  NN_ENOMEM. */
int rounds_open(struct rounds **out, struct backends *backends);
void rounds_free(struct rounds *rounds);

struct rounds_work {
    const float *weights;
    uint64_t round;
    struct span span; /* virtual workers: a subtree of the round's tree */
};

/* The sum of the ways of a subtree. */
void rounds_sum(struct rounds *rounds, const struct rounds_work *work, float *ways,
                struct leaves_sum *sum);

#endif
