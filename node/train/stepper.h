/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_STEPPER_H
#define NODE_TRAIN_STEPPER_H

/*
 * Runs consecutive training steps on one node, without the coordinator: computes the gradient
 * bucket by bucket, all-reduces each bucket while the backward pass continues, and applies the
 * total.  The state is only ever that of a whole number of steps, so a step may be abandoned at any
 * point.
 */

#include <cluster/collective/collective.h>
#include <node/train/engine.h>
#include <node/train/peering.h>

struct stepper_job {
    struct job job;
    struct stepper *stepper;
    uint32_t bucket;
};

/* The last few measurements of a duration. */
enum { TIMING_SAMPLES = 63 };

struct timing {
    uint64_t ns[TIMING_SAMPLES];
    uint32_t count;
};

struct stepper {
    struct uplink *uplink;
    struct engine *engine;
    struct peering *peering;
    struct view view;
    struct collective *collective; /* NULL: there is no view */

    enum { STEPPER_IDLE, STEPPER_NEEDS_SAMPLES, STEPPER_REDUCING, STEPPER_APPLYING } state;
    uint64_t until;                 /* steps applied when the assignment is done */
    uint64_t reported, reported_ns; /* steps that the coordinator has been told of; when */
    uint64_t fetch_step;            /* the next sample to request ... */
    uint32_t fetch_idx, held_idx;   /* ... and the first of this step not known to be held */

    /* The step in progress. */
    uint32_t cuts[ROUTE_RANKS_MAX + 1];
    struct replica_work work;
    struct bucket buckets[REPLICA_BUCKETS_MAX];
    uint32_t buckets_count, computed, contributed;
    struct stepper_job jobs[REPLICA_BUCKETS_MAX], apply;
    struct leaves_sum sums[TREE_PARTS_MAX];
    int err; /* of replica_compute */
    double loss;
    bool finite;
    char bad[NN_NAME_MAX];
    uint64_t hash;
    uint64_t started_ns, busy_ns, computed_ns;

    struct timing leaf, wait, update;
    uint64_t leaves; /* computed since the last report */
};

/* Functions that return a text return NULL, or why the node cannot continue. */

const char *stepper_set_view(struct stepper *stepper, const struct view *view);

/* Abandons the step in progress and the view.  Jobs already started still come back. */
void stepper_halt(struct stepper *stepper);

/* Starts on `count` steps.  The state is STEPPER_IDLE again when they are done. */
void stepper_run(struct stepper *stepper, uint32_t count);

const char *stepper_on_chunk(struct stepper *stepper, const struct input *input);
void stepper_on_computed(struct stepper *stepper, const struct input *input);

/* Call after every input. */
const char *stepper_advance(struct stepper *stepper);

/* For how long it has been waiting for other nodes; 0: it is not. */
uint64_t stepper_waited_ns(const struct stepper *stepper);

/* Fills in the times and the leaves since the last call. */
void stepper_report(struct stepper *stepper, struct status *status);

#endif
