/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_WORLD_H
#define TESTS_SIM_WORLD_H

/*
 * One run of a whole cluster in virtual time, after a plan, held against the oracle of its problem.
 */

#include "plan.h"
#include "problem.h"

/* What happened, summed over runs: a fault that never happens is a fault that is not tested. */
struct tally {
    uint64_t datagrams;
    uint64_t lost, duplicated, reordered, corrupted, queue_dropped; /* by the links */
    uint64_t dropped;                                               /* by plan */
    uint64_t blackouts, stalls, garbage, damaged, repeated;
    uint64_t tokens, late_nodes, late_coordinators, without_data, with_wrong_data;
    uint64_t unlucky, killed_early, stand_ins, copied, refused;
    uint64_t retransmits, spurious, ptos, rejected; /* as the endpoints saw it */
    uint64_t deaths, releases;
    uint64_t stops, stops_early, done, too_few;
    uint64_t cookies, resets;
    uint64_t faults[PLAN_FAULT_KINDS][PLAN_MOMENTS];
    uint64_t schedules[ROUTE_SCHEDULES], bucketed; /* steps that a node took with peers */
    uint64_t routed;                               /* of those, with hosts or zones */
    uint64_t unreachable, relayed, links_lost, stragglers, standby, rewinds, histories;
    uint64_t resumed_from_nodes, resumed_best; /* without a checkpoint; and with early stopping */
    uint64_t stuck, late_used, waits, resumed, hints;
    uint64_t checkpoints, coordinators_resumed;
    uint64_t no_better; /* runs that ended for it */
    uint64_t steps, evals, rounds;
    uint64_t virtual_ms;
};

/* Counters since the start of a run. */
struct world_meter {
    uint64_t at_ns;
    uint64_t node_bytes;                 /* UDP payload that all nodes have sent */
    uint64_t zone_bytes[PLAN_ZONES_MAX]; /* of that, what has left each zone */
    uint64_t host_bytes[PLAN_HOSTS_MAX]; /* and each host that nodes share */
    uint64_t coordinator_bytes;          /* sent and received */
    uint64_t coordinator_work;           /* inputs and actions of its step function */
    uint64_t coordinator_cpu_ns; /* real time in its step function; only with plan.full_size */
};

/* When the first node applied a step. */
struct world_step {
    struct world_meter meter;
    struct route_group group;
    uint32_t share; /* leaves of node 0 */
    /* When the step was recorded: */
    uint32_t ranks;
    uint64_t idle_ns; /* the longest wait of node 0 for its next gradient, since the step before */
};

struct world_outcome {
    bool ok;
    char why[256];
    uint64_t trace;          /* hash of every datagram delivered, when and where */
    uint64_t taken_ns;       /* virtual */
    struct time_range alone; /* the coordinator's estimate for one node */
    uint64_t sent_up, sent_down;
    uint64_t zone_bytes; /* that have left the first zone */
    uint64_t weights_hash;
    uint64_t repeated;        /* steps recorded more than once */
    uint64_t loads;           /* of the state in a pause, by any node */
    uint64_t forwarded_bytes; /* of the state and of feeds, that the coordinator has sent */
    uint64_t chunk_bytes,
        chunk_bytes_max; /* of floats sent to peers: by all nodes, by the busiest */
    struct world_step steps[PROBLEM_STEPS_MAX];
    struct step_report log[PROBLEM_STEPS_MAX];
    double eval_loss[PROBLEM_STEPS_MAX];
    uint32_t server; /* the node that was last made one */
    char last_standby[ACTION_TEXT_MAX];
    char last_plan[ACTION_TEXT_MAX];   /* the text of that event */
    char last_layout[ACTION_TEXT_MAX]; /* likewise */
    uint32_t layouts;                  /* such events */
};

/* Directories of data files: those of the problems, and others under the same names. */
struct world_files {
    const char *right, *wrong;
};

void world_run(const struct plan *plan, const struct problem *problem,
               const struct world_files *files, bool verbose, struct tally *tally,
               struct world_outcome *outcome);

#endif
