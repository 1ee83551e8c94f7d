/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_REMEDY_H
#define COORDINATOR_ELASTIC_REMEDY_H

/* What the user can change so that a member on standby gets work.  Each change is tried on the
 * planner, with the members' present measurements. */

#include <coordinator/elastic/plan.h>

/* Appends the smallest change of each kind that helps, with its gain, as far as they fit; or that
 * none does.  `who` has no share in `shares`, which are for a batch. */
void remedy_append(const struct shares_problem *problem, const struct shares *shares,
                   const struct group_member *who, const struct finetune *finetune,
                   char why[BODY_TEXT_MAX]);

#endif
