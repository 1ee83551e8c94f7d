/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_STANDBY_H
#define COORDINATOR_ELASTIC_STANDBY_H

/* Why a member of an elastic group has no share, and what would give it one. */

#include <coordinator/elastic/plan.h>

/* Also sets the kind of standby in the member's plan.  The search for a remedy takes many plans, so
 * the text is kept in the member's entry of `table` while it stays on standby. */
void standby_explain(struct group_table *table, const struct shares_problem *problem,
                     const struct shares *shares, const struct group_member *who,
                     char why[BODY_TEXT_MAX]);

#endif
