/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_LINK_RATES_H
#define COORDINATOR_TRAIN_LINK_RATES_H

/*
 * The rate that the planner may expect of each node, and whether the nodes share one medium.  A
 * rate to peers is known only once a node has trained.  Until then it counts as that of its link to
 * the coordinator, unless a trial, which may show a higher one, costs little in any case.
 */

#include <coordinator/job/planner.h>
#include <coordinator/train/roster.h>

enum {
    RATE_BYTES_MIN = 32768, /* the time for a smaller vector is latency, and gives no rate */
    TRIAL_STEPS = 3
};

struct link_rates {
    double vector_bytes;
    double fastest_bps;   /* between peers; 0: unknown */
    double uplink_bps[3]; /* the highest, in falling order */
    double budget_ns;     /* for a trial */
    struct rate_sample {
        uint32_t ranks; /* 0: there is none */
        double rate_bps;
    } last, other;     /* of the fastest sender: in the last group, and in one of another size */
    double medium_bps; /* as in struct planner_problem */
};

/* Call before link_rates_of.  `remaining_ns`: of the run. */
void link_rates_survey(struct link_rates *rates, struct roster *roster, double remaining_ns);
double link_rates_of(const struct link_rates *rates, const struct roster_node *node);

/* Learns from steps that all ranks of the plan have finished. */
void link_rates_observe(struct link_rates *rates, struct roster *roster,
                        const struct step_plan *plan);

#endif
