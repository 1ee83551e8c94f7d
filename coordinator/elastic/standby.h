/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_STANDBY_H
#define COORDINATOR_ELASTIC_STANDBY_H

/* Why a member of an elastic group has no share, and what would give it one. */

#include <coordinator/elastic/plan.h>

void standby_explain(const struct shares_problem *problem, const struct shares *shares,
                     const struct group_member *who, struct member_plan *plan,
                     char why[BODY_TEXT_MAX]);

#endif
