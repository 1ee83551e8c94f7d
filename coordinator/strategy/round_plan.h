/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STRATEGY_ROUND_PLAN_H
#define COORDINATOR_STRATEGY_ROUND_PLAN_H

/*
 * Plans the rounds of `auto` for the shortest time to one node's accuracy.  That accuracy needs
 * more rounds with more workers, so a slow link gets fewer workers rather than longer rounds.
 */

#include <coordinator/strategy/strategy.h>

struct round_plan {
    struct mode mode;
    double compute_ns;  /* of a step */
    double exchange_ns; /* of a round, beside the next one */
    double merge_ns;    /* CPU time of a round for equalizing and encoding */
    double step_ns;     /* with all of these */
    bool is_measured;   /* the exchange and the merging */
};

/* The fastest plan with at least two workers.  The last mode stays unless another is clearly
 * better. */
struct round_plan round_plan_choose(const struct strategy_context *context);

/* The most steps of a segment, which ends with an epoch or at a checkpoint. */
uint64_t round_plan_segment_max(const struct strategy_context *context);

/* The most workers for which the run has enough steps. */
uint32_t round_plan_workers_max(const struct strategy_context *context);

struct rare_limit {
    uint32_t workers; /* 1 to STRATEGY_WORKERS_MAX */
    enum { RARE_CLASS, RARE_CLIPPED_CLASS, RARE_CATEGORIES } cause;
};

/* The most workers that learn what is rare about as well as one node. */
struct rare_limit round_plan_rare_limit(const struct learning *learning,
                                        const struct schedule *schedule);

#endif
