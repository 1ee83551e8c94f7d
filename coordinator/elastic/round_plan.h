/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_ROUND_PLAN_H
#define COORDINATOR_ELASTIC_ROUND_PLAN_H

/* The period and the codec of local rounds.  A round lasts for its period or its exchange,
 * whichever is longer, so the period does not depend on the link.  In a short run the members
 * end a round sooner, at elastic_round_steps_max, and wait for its exchange. */

#include <coordinator/elastic/plan.h>

enum { ROUND_PERIOD_MIN_NS = 100000000 };

/* Completes local shares. */
void round_plan_choose(const struct shares_problem *problem, struct shares *rounds);

/* Lengthens the rounds so that the link is mostly free for a member that catches up. */
void round_plan_leave_time(const struct shares_problem *problem, struct shares *rounds,
                           uint64_t follower_bps);

#endif
