/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_DECISION_CHECK_H
#define COORDINATOR_STORE_DECISION_CHECK_H

/* Checks what the planner assumes, for input that comes from a file or from the user.  Each field
 * must already be in the range of decision_fields.h.  A false result leaves one line in `why`. */

#include <coordinator/elastic/decision_log.h>

enum { DECISION_WHY_MAX = 256 };

bool decision_check_job(const struct plan_job *job, char why[DECISION_WHY_MAX]);
bool decision_check(const struct logged_decision *entry, char why[DECISION_WHY_MAX]);

#endif
