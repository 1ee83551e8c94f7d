/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_CMD_EXPLAIN_SETTINGS_H
#define COORDINATOR_CMD_EXPLAIN_SETTINGS_H

/* Applies the values of `explain --set` to a logged decision, and plans again. */

#include <coordinator/elastic/decision_log.h>

enum { EXPLAIN_WHY_MAX = 1024 };

struct what_if {
    struct logged_decision entry; /* with the changed input and policy, and their decision */
    bool is_new_run; /* a link or the job has changed, so the running plan no longer counts */
};

/* Each setting is KEY=VALUE.  A false result leaves one line in `why`. */
bool explain_settings_apply(const struct logged_decision *logged, const char *const *settings,
                            size_t count, struct what_if *out, char why[EXPLAIN_WHY_MAX]);

/* Plans for a new run in which the same members are ready from the start. */
void explain_plan_new_run(struct logged_decision *entry);

#endif
