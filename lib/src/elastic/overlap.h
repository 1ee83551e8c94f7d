/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_OVERLAP_H
#define LIB_ELASTIC_OVERLAP_H

/*
 * Measures the *overlap*: for how long before the end of its last micro-batch a member can send its
 * gradient.  The coordinator counts that much of an exchange as hidden.  Pure arithmetic.
 */

#include <cluster/proto/elastic.h>

/* Starts zeroed. */
struct overlap {
    /* Of the present task. */
    uint64_t first_ns;
    double part;     /* of the parameters that has been handed in */
    double delay_ns; /* the sum of each part times its time after `first_ns` */

    uint32_t misses;             /* tasks in a row that could hand in early, but did not */
    uint64_t steps, retractions; /* as in struct gradwire_elastic_status */
};

/* `part` of the parameters has been handed in so far. */
void overlap_on_hand_in(struct overlap *overlap, double part, uint64_t now_ns);

/* Forgets what the present task has handed in. */
void overlap_restart(struct overlap *overlap);

/* At the end of a task that may hand in.  Updates `times->overlap_ns`. */
void overlap_on_task_end(struct overlap *overlap, struct elastic_times *times, uint64_t now_ns);

#endif
