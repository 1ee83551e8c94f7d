/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_PLAN_GROWTH_H
#define COORDINATOR_ELASTIC_PLAN_GROWTH_H

/* Whether one more member like the running ones would still shorten the time to a loss. */

#include <coordinator/elastic/plan/input.h>
#include <coordinator/elastic/plan/policy.h>
#include <coordinator/membership/members.h>

/* Returns GROWTH_OPEN also while the running plan has not been measured. */
enum growth_limit growth_limit(const struct policy *policy, const struct plan_input *input);

#endif
