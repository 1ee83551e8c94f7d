/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_DECISION_LOG_H
#define COORDINATOR_ELASTIC_DECISION_LOG_H

/* Hands the planner's decisions to the job's owner.  A decision is too large for a record, so it
 * stays here, and a RECORD_DECISION points to it. */

#include <coordinator/elastic/finetune.h>
#include <coordinator/elastic/plan/choose.h>
#include <coordinator/job/lifecycle.h>

enum {
    DECISION_TEXT_MAX = 32,
    DECISION_LOG_SLOTS = 4 /* one step of the job has at most a trial, a review and a new view */
};

/* All that is needed to repeat a decision, and to compare the result. */
struct logged_decision {
    char time[DECISION_TEXT_MAX], version[DECISION_TEXT_MAX]; /* "" until it is written */
    uint64_t run, view, step;
    bool is_installed; /* the winner became this view; otherwise the view was only reviewed */
    struct policy policy;
    struct finetune finetune;
    struct plan_input input;
    struct plan_decision decision;
};

/* It starts zeroed. */
struct decision_log {
    uint64_t count;
    struct logged_decision slots[DECISION_LOG_SLOTS];
};

/* Zeroes the ranks beyond each plan's size, which may be left from other candidates. */
void decision_log_trim(struct logged_decision *entry);

/* Records a trimmed copy of the entry, which is valid until the job's next step. */
void decision_log_add(struct decision_log *log, struct lifecycle *life,
                      const struct logged_decision *entry);

#endif
