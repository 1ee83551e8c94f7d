/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_CONTRIBUTIONS_H
#define COORDINATOR_TRAIN_CONTRIBUTIONS_H

/*
 * Attributes the journal's steps to the nodes that computed them, and estimates how long one node
 * would have needed for the same samples with `sync`.  It has no influence on the run.
 */

#include <coordinator/train/segments.h>

/* The owner sets the first two members, and zeroes the rest. */
struct contributions {
    const struct segments *segments;
    uint64_t test_samples;

    bool has_begun, has_rounds;
    bool has_had_company; /* two nodes were present at once */
    uint64_t begun_ns, first_step;
    uint64_t counted_ns, counted_step;
    uint64_t pending_steps, pending_samples; /* reported, but not yet attributed */
    uint32_t period;                         /* steps of each exchange in the current segment */
    double common_ns;                        /* of pauses that one node would have had too */
    uint64_t shared_evaluations;             /* that are not part of those */
    double evaluating_ns; /* their duration, times the nodes that could take part */

    /* After the latest segment at whose end all nodes were idle. */
    uint64_t surveys;
    struct conditions conditions;
};

/* Call it after each input, before the journal can be rewound.  `is_common_pause` describes the
 * time since the previous call. */
void contributions_advance(struct contributions *all, bool is_common_pause);

/* The group's plan is about to run. */
void contributions_on_start(struct contributions *all);

/* All ranks have answered the RUN. */
void contributions_on_done(struct contributions *all, uint64_t elapsed_ns);

/* Attributes the steps of a segment that was interrupted, by its planned shares. */
void contributions_settle(struct contributions *all);

/* Returns the node's mean time for a sample alone.  It must have timed samples. */
double contributions_sample_ns(const struct node_work *work);

/* The fastest of the nodes that were timed for a fair part of the run.  NULL: none was timed. */
const struct coord_node *contributions_baseline(const struct contributions *all);

/* Returns the baseline's time alone from the first step to the journal's position. */
struct time_range contributions_alone(const struct contributions *all,
                                      const struct coord_node *baseline);

#endif
