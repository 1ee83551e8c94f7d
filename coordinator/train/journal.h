/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_JOURNAL_H
#define COORDINATOR_TRAIN_JOURNAL_H

/*
 * How far the run has come according to its log.  Nodes run ahead of it and report later; when the
 * nodes that held the newest state are lost it moves back, and the steps are repeated.
 */

#include <cluster/schedule/schedule.h>
#include <coordinator/job/lifecycle.h>
#include <coordinator/train/divergence.h>
#include <coordinator/train/roster.h>

/* The log of a run that is to be repeated. */
struct replay {
    struct step_report *steps; /* their hashes and notes */
    uint64_t count;            /* 0: there is none */
};

struct journal {
    struct lifecycle *life;
    struct schedule schedule;
    struct position position;
    uint64_t previous_step, previous_hash; /* before the last step or segment; hash 0: unknown */
    struct mode mode;                      /* of the last step that was reported */
    bool at_mode; /* the position is that step: it has not been rewound since */
    uint64_t
        optimizer_from; /* positions since then have a shared optimizer state; UINT64_MAX: none */
    double loss_sum;    /* of the steps reported since it was zeroed */
    struct strategy_settings settings;
    struct divergence divergence;
    uint64_t restart_view; /* earlier views belong to steps that were given up as diverged */
    struct replay replay;
    uint64_t
        differs_at;    /* the first step, from 1, whose weights differ from the replay's; 0: none */
    bool has_run;      /* this process has started steps */
    uint64_t clock_ns; /* time up to here has been attributed to steps and evaluations */
};

/* Records the steps of a REPORT.  false: they do not follow the position, or go beyond `until`. */
bool journal_on_report(struct journal *journal, const struct input *input, uint64_t until);

/* Whether a REPORT has rounds that the run has given up. */
bool journal_has_discarded(const struct journal *journal, const struct input *input);

/* Gives up all steps after a divergence.  They stay in the log until journal_finish_restart. */
void journal_begin_restart(struct journal *journal, const struct position *start);
void journal_finish_restart(struct journal *journal);

/* Records the evaluation in position.scores.last. */
void journal_evaluated(struct journal *journal, uint64_t samples);

/* Whether the position has the optimizer state that all-reduce steps need. */
bool journal_has_optimizer(const struct journal *journal);

/* Whether journal_reconcile would have to go back to the snapshot. */
bool journal_is_lost(const struct journal *journal, struct roster *roster,
                     const struct position *snapshot);

/* Makes the position one that a node or the snapshot holds, with the newest scores known for it.
 * Returns a node that is ahead instead, if there is one: ask it for the missing reports first.
 * Otherwise the run continues at the log's last step if a node or the snapshot holds its state.  If
 * not, it repeats one step from a node that is that far behind, or else returns to the snapshot. */
struct roster_node *journal_reconcile(struct journal *journal, struct roster *roster,
                                      const struct position *snapshot);

#endif
