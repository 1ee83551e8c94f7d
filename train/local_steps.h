/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_LOCAL_STEPS_H
#define TRAIN_LOCAL_STEPS_H

/*
 * The optimizer steps that one worker takes on its own weights between two averages.  The learning
 * rate follows the run's batches, and Adam's bias correction the age of the optimizer's state.
 */

#include <train/work.h>

#include <stdatomic.h>

struct backends;
struct mode;

/* Pointers are borrowed.  Members that are not named start as zero.  Between calls, nothing else
 * may change the weights or the state. */
struct local_steps {
    float *weights, *gradient; /* (parameters) */
    float *state;              /* (optimizer vectors, parameters) */
    uint64_t age;              /* steps since that state was zero */

    uint32_t epoch;
    struct schedule_work work;
    /* Step i has the optimizer of the run's batch work.first + i * batches / per_steps. */
    uint64_t batches, per_steps;
    uint32_t sharers;        /* workers for which optimizer_share_batch adapts it; 0: it does not */
    const struct mode *mode; /* whose rule adapts that optimizer; NULL: none does */

    struct copy_tag tag;
    uint32_t taken;
    struct leaves_sum sum; /* of the steps taken; `finite` starts as true */
};

/* Takes steps until none is left, one is not finite, or they have used so many more samples.
 * NN_ENOMEM, unless the CPU has reserved memory for the largest step. */
int local_steps_run(struct local_steps *steps, struct backends *backends, uint64_t samples);

#endif
