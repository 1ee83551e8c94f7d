/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_RUN_RUN_MATCH_H
#define COORDINATOR_RUN_RUN_MATCH_H

/* Whether a `train` command describes a stored run.  The samples are left to resume_open. */

#include <cluster/config/config.h>
#include <coordinator/launch/args.h>

enum run_match { RUN_MATCH_SAME, RUN_MATCH_DIFFERENT, RUN_MATCH_UNREADABLE };

/* RUN_MATCH_SAME sets `resume` to the arguments that continue the run; they borrow from `train` and
 * `dir`.  Otherwise `why` has the first difference, or the error in one of the configurations. */
enum run_match run_match(const struct args *train, const char *dir, struct args *resume,
                         char why[CONFIG_WHY_MAX]);

#endif
