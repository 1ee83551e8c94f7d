/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_LOCAL_SHARES_H
#define COORDINATOR_ELASTIC_LOCAL_SHARES_H

/* Which members take local steps, and on how many samples. */

#include <coordinator/elastic/plan.h>

double local_shares_step_ns(const struct shares_problem *problem, const struct share *share);

/* The time in which the members use the sum of their shares. */
double local_shares_mean_step_ns(const struct shares_problem *problem, const struct shares *shares);

/* The time in which they use as many samples as one step of the run has. */
double local_shares_batch_ns(const struct shares_problem *problem, const struct shares *shares);

/* With more members, even the smallest shares would leave the run too few optimizer steps. */
uint32_t local_shares_members_max(const struct shares_problem *problem);

/* Its link would make the rounds so long that it costs more than it adds. */
bool local_shares_is_too_far(const struct shares_problem *problem, const struct group_member *who);

/* The shares of these members that reach a loss soonest, however small the gain. */
struct shares local_shares_best(const struct shares_problem *problem, const struct shares *members);

/* Sets the ranks, the schedule, `scale` and `step_ns`.  The running shares are kept unless there is
 * a clear reason for others, so any difference from them is worth a new view. */
void local_shares_choose(const struct shares_problem *problem, struct shares *out);

#endif
