/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_ADMISSION_H
#define COORDINATOR_TRAIN_ADMISSION_H

/*
 * Keeps nodes that the planner would use out of the group while the others would have to wait for
 * them, and tells the user why.  A newcomer is a node outside the plan that needs the state, or
 * that has had an outage.  Holds last for one decision.
 *
 * A newcomer must save more time than its admission costs.  So it waits while fetching samples
 * would use up much of its gain, while its link cannot keep up with the totals, or while the pause
 * for it is too long.  After repeated outages, it must first stay long enough to repay one more.
 */

#include <coordinator/train/group.h>
#include <coordinator/train/journal.h>
#include <coordinator/train/snapshot.h>

struct admission {
    struct group *group;
    const struct journal *journal;
    const struct snapshot *snapshot;
    double slice_bytes;   /* as in struct catch_up */
    uint64_t admitted_ns; /* when the group last paused for a newcomer, or the run started */
};

/* Starts a decision.  After a failure or a change of plan, it holds all newcomers until the others
 * have finished some steps, so that a node that keeps failing cannot prevent progress. */
void admission_begin(struct admission *admission);

/* Judges the group's candidate.  true: nodes are now held, and it must be chosen again.
 * `steps_per_wait`: with workers, the steps between exchanges that all ranks wait for. */
bool admission_holds_back(struct admission *admission, const struct mode *mode,
                          double steps_per_wait);

/* What it would cost to send the state to a well-connected node. */
uint64_t admission_load_ns(const struct admission *admission);

/* For struct conditions, which has the same member. */
double admission_newcomer_wait_ns(const struct admission *admission);

/* The group has finished steps. */
void admission_on_run_done(struct admission *admission);

#endif
