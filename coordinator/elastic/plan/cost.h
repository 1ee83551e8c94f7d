/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_PLAN_COST_H
#define COORDINATOR_ELASTIC_PLAN_COST_H

/* The time of one candidate plan.  Synchronous steps use the model of coordinator/job/planner.h. */

#include <coordinator/elastic/plan/estimate.h>
#include <coordinator/job/planner.h>

enum { COST_STATE_FLOATS = 3 /* for each weight: itself and Adam's two moments */ };

/* Fits the estimates to the exchanges that the running plan has measured, if any. */
void cost_calibrate(struct estimates *estimates);

/* Sets the estimates of a plan that has its members, shares, codec and period. */
void cost_evaluate(const struct estimates *estimates, struct plan *plan);

/* Returns 0 for a plan with exact results, and more for each step away from those. */
double cost_inexactness(const struct plan *plan);

/* Returns the time for which a member pauses to write a snapshot of so many floats' state. */
double cost_snapshot_ns(uint64_t count);

/* Returns the time in which a link carries that snapshot. */
double cost_state_transfer_ns(uint64_t count, uint64_t rate_bytes_per_s);

/* Returns the time that the group loses by changing from the running plan to this one. */
double cost_change_ns(const struct estimates *estimates, const struct plan *next);

/* These describe synchronous steps with the plan's codec and overlap.  A node's id is its member.
 */
struct planner_problem cost_step_problem(const struct estimates *estimates,
                                         const struct plan *plan);
struct planner_node cost_step_node(const struct estimates *estimates, uint32_t member);

/* Returns the time in which members with local steps use the sum of their shares. */
double cost_local_step_ns(const struct estimates *estimates, const struct plan *plan);

/* Returns the time in which they use as many samples as one step of the run has. */
double cost_local_batch_ns(const struct estimates *estimates, const struct plan *plan);

/* Returns the time in which they make the progress of one step, if merging were free. */
double cost_local_progress_ns(const struct estimates *estimates, const struct plan *plan);

/* Returns the CPU time that a round adds to its local steps. */
double cost_merge_ns(const struct estimates *estimates, const struct plan *plan);

/* Returns the most steps of the run that members put into one round before they wait. */
double cost_round_steps_max(const struct plan_job *job, const struct plan *plan);

#endif
