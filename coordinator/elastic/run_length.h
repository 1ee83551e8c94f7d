/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_RUN_LENGTH_H
#define COORDINATOR_ELASTIC_RUN_LENGTH_H

/*
 * What the length of a run allows mode auto to do.  Local rounds cost loss if there are few of
 * them, and have done so in every measured run of fine-tuning.  Mode local has none of these
 * limits.
 *
 * The length is the number of steps that the script has planned, or else that at the end of the
 * current pass.
 */

#include <coordinator/elastic/plan.h>

/* The steps of the run for which an exchange may last.  It may be infinite. */
double run_length_exchange_steps_max(const struct shares_problem *problem);

/* Whether these complete `rounds` may replace the synchronous `steps`. */
bool run_length_allows(const struct shares_problem *problem, const struct shares *steps,
                       const struct shares *rounds);

#endif
