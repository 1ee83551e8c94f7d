/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_TIMING_H
#define LIB_ELASTIC_TIMING_H

/*
 * What the caller's micro-batches and optimizer steps take, for the coordinator's plan.
 *
 * DESIGN: a micro-batch has a fixed cost, which on a GPU may be nearly all of a small one's time.
 * Equal shares would hide it, so a member *varies* its share for a few early steps, until the fit
 * has found it.  In rounds it makes every other step larger.  With costs it asks the group to tilt
 * the division (division.h).  Extra micro-batches would be simpler, but they take longest where the
 * fixed cost is large, and a script could tell them from its steps.
 */

#include "cost_fit.h"

/* Starts zeroed. */
struct timing {
    bool was_leaf_slow, was_step_slow;
    bool is_pass_new;           /* its first micro-batch also starts the script's data loader */
    uint64_t leaves;            /* so far */
    uint64_t real_leaves;       /* since the latest rehearsal */
    uint64_t excess_ns;         /* of those since the last step, over their usual times */
    uint64_t earlier_excess_ns; /* what was reported at the last step */
    uint32_t varied_steps;      /* that it has asked for */
    struct cost_fit fit;
};

/* A COMPUTE task.  With costs, `task_cost` of the times is its size. */
struct timed_leaf {
    uint32_t samples;
    uint64_t taken_ns;
    /* Its step has others on this member.  A GPU's time may then be counted for the wrong one. */
    bool has_siblings;
    bool is_rehearsal;
};

/* A moving average, which is 0 only before its first sample. */
uint64_t timing_mean_ns(uint64_t mean, uint64_t sample);

void timing_on_leaf(struct timing *timing, struct elastic_times *times, struct timed_leaf leaf);
void timing_on_step(struct timing *timing, struct elastic_times *times, uint64_t taken_ns);

/* Once for each step that could be varied: returns whether it should be.  `steps_total` is that of
 * the run. */
bool timing_next_varies(struct timing *timing, uint64_t steps_total);

/* The samples of the next local step: the share, unless it is varied. */
uint32_t timing_next_len(struct timing *timing, uint32_t share, uint32_t micro_batch,
                         uint64_t steps_total);

/* Of a step with so many samples.  0: not measured. */
double timing_step_ns(const struct elastic_times *times, uint32_t samples, uint32_t micro_batch);

#endif
