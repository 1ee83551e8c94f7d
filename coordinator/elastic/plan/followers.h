/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_PLAN_FOLLOWERS_H
#define COORDINATOR_ELASTIC_PLAN_FOLLOWERS_H

/* Which members without a share catch up in the background, and how the plan makes room for that.
 * A member becomes active only once it has caught up and has been measured, so the others never
 * wait for its state or its first micro-batch. */

#include <coordinator/elastic/plan/choose.h>
#include <coordinator/elastic/plan/estimate.h>

/* Whether the member could take a share without holding up the others. */
bool followers_is_ready(const struct estimates *estimates, uint32_t member);

/* Sets the roles for the decision's winner.  `wished` is the best plan if all members were ready.
 */
void followers_assign_roles(const struct estimates *estimates, const struct plan *wished,
                            struct plan_decision *decision);

/* Changes the winner's codec or period until its followers receive the totals much faster than the
 * group makes them. */
void followers_serve(const struct estimates *estimates, const struct plan *wished,
                     struct plan_decision *decision);

#endif
