/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_CMD_EXPLAIN_REPLAY_H
#define COORDINATOR_CMD_EXPLAIN_REPLAY_H

/* Repeats the logged decisions of a directory's latest run, and selects the one to explain. */

#include <coordinator/store/decision_reader.h>

struct explain_replay {
    struct decision_reader reader;
    uint64_t count, differing;
    uint64_t first_step;
    uint64_t differing_step; /* this and the version are of the first decision that differs */
    char differing_version[DECISION_TEXT_MAX];
    struct json_t *timeline; /* a summary of each new plan; the caller releases it */

    bool has_selected;
    struct logged_decision selected;
    struct logged_decision listed; /* the latest in the timeline */
};

/* Selects the last decision up to `step_max`, preferring those that divide real work to those
 * before the training loop or at its end.  `replay` must be zeroed. */
void explain_replay_run(struct explain_replay *replay, int dir, uint64_t step_max);

/* Returns whether this version decides differently, and then adds its plan to the summary. */
bool explain_replay_compare(const struct logged_decision *entry, struct json_t *summary);

#endif
