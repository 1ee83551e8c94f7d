/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_GROWTH_H
#define COORDINATOR_ELASTIC_GROWTH_H

/* Whether one more member like the running ones would still shorten the time to a loss. */

#include <coordinator/elastic/plan.h>

/* GROWTH_OPEN also while the running shares have not been measured. */
enum growth_limit growth_limit(const struct shares_problem *problem);

#endif
