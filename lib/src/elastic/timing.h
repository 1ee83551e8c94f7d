/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_TIMING_H
#define LIB_ELASTIC_TIMING_H

/*
 * What the caller's micro-batches and optimizer steps take, for the coordinator's plan.
 *
 * A micro-batch has a fixed cost, which on a GPU may be nearly all of a small one's.  To find it, a
 * member whose share is below `micro_batch` makes a few of its early local steps larger, and
 * compares the shortest times of the two sizes.
 */

#include "cost_fit.h"

/* Starts zeroed. */
struct timing {
    bool was_leaf_slow, was_step_slow;
    bool is_pass_new;           /* its first micro-batch also starts the script's data loader */
    uint64_t leaves;            /* so far */
    uint64_t excess_ns;         /* of those since the last step, over their usual times */
    uint64_t earlier_excess_ns; /* what was reported at the last step */
    uint32_t share;             /* that the comparison is for */
    uint32_t steps;             /* local ones with that share, until the comparison is complete */
    uint64_t least_ns[2];       /* of a micro-batch of the share, and of the larger size; 0: none */
    uint32_t larger;            /* that size */
    bool is_compared;
    struct cost_fit fit; /* replaces the comparison if the samples have costs */
};

/* A moving average, which is 0 only before its first sample. */
uint64_t timing_mean_ns(uint64_t mean, uint64_t sample);

void timing_on_leaf(struct timing *timing, struct elastic_times *times, uint32_t samples,
                    uint64_t taken_ns);
void timing_on_step(struct timing *timing, struct elastic_times *times, uint64_t taken_ns);

/* The samples of the next local step: the share, except during the comparison. */
uint32_t timing_next_len(struct timing *timing, uint32_t share, uint32_t micro_batch);

/* Of a step with so many samples.  0: not measured. */
double timing_step_ns(const struct elastic_times *times, uint32_t samples, uint32_t micro_batch);

#endif
