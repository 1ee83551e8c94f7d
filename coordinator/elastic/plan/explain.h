/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_PLAN_EXPLAIN_H
#define COORDINATOR_ELASTIC_PLAN_EXPLAIN_H

/* Says in words why a member has no share, and what would give it one. */

#include <coordinator/elastic/plan/choose.h>
#include <coordinator/membership/members.h>

/* Writes why this present member is not in `plan`, and returns the kind of reason. */
enum standby_reason explain_standby(const struct policy *policy, const struct plan_input *input,
                                    const struct plan *plan, uint32_t member,
                                    char why[BODY_TEXT_MAX]);

/* Whether mode sync is not the user's choice, but follows from the job's `fitness`. */
bool explain_is_sync_imposed(const struct plan_job *job);

/* Returns false if so many members may take rounds.  Otherwise it names the rule's cause. */
bool explain_no_rounds(const struct policy *policy, const struct plan_job *job, uint32_t members,
                       char why[BODY_TEXT_MAX]);

#endif
