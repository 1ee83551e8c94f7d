/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_SHARES_H
#define COORDINATOR_ELASTIC_SHARES_H

/* How some members of an elastic group would best divide the work, and in which mode.  It asks the
 * planner and the strategies that built-in models use. */

#include <coordinator/elastic/plan.h>

/* Whether exchanging one gradient among all candidates takes too long to try, by their probes. */
bool shares_is_exchange_long(const struct shares_problem *problem);

void shares_choose(const struct shares_problem *problem, struct shares *out);

#endif
