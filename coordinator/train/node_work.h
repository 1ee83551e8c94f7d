/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_NODE_WORK_H
#define COORDINATOR_TRAIN_NODE_WORK_H

/* What one node has done since this coordinator started (contributions.h).  Plain data. */

#include <cluster/proto/body.h>
#include <coordinator/train/time_alone.h>

struct node_work {
    bool was_present;
    uint64_t first_step, last_step; /* of the run, while the node was there */
    uint64_t steps, idle_steps;     /* with and without a share */
    uint32_t absences;              /* from which it has returned */
    uint64_t samples, exchanges;
    double compute_ns;
    uint32_t threads;            /* that it chose for its last timed steps; 0: there were none */
    char standby[BODY_TEXT_MAX]; /* why it was last put on standby, or "" */

    /* Of the current segment. */
    double share; /* relative to those of the other nodes; 0: none */
    double sample_ns;
    uint64_t earlier_samples_sent;

    /* Segments in which it took steps of `sync` by itself. */
    uint64_t solo_samples, solo_samples_sent;
    double solo_ns;

    /* Segments that show its speed: their samples, and the time it would need for those alone. */
    uint64_t timed_samples;
    struct time_range timed;
    double contended_ns; /* the part of that in which nodes on its machine may have had its CPU */
};

#endif
