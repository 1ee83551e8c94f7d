/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_SYNC_SHARES_H
#define COORDINATOR_ELASTIC_SYNC_SHARES_H

/* Which members of an elastic group take part in synchronous steps, and with what shares.  It asks
 * the planner that built-in models use. */

#include <coordinator/elastic/plan.h>

/* Whether the running plan has synchronous steps of the present pass. */
bool sync_shares_are_running(const struct shares_problem *problem);

/* For the codec and the overlap that `out` has, as if a gradient had `margin` times its bytes. */
void sync_shares_choose(const struct shares_problem *problem, double margin, struct shares *out);

/* The time that a running synchronous step should take by the latest measurements. */
double sync_shares_running_ns(const struct shares_problem *problem);

#endif
