/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_WATCHDOG_H
#define COORDINATOR_TRAIN_WATCHDOG_H

/*
 * Finds the nodes that hold a step up.  The coordinator does not see steps in progress, so when
 * reports stop it polls the ranks: those still computing, or silent, while others have long been
 * waiting for them are stragglers.  When all are slow, or the network is, none is.
 */

#include <coordinator/train/roster.h>

struct watchdog {
    uint64_t progress_ns; /* of the last report or request */
    uint64_t polled_ns;   /* 0: no poll is open */
    bool has_judged;      /* the last check evaluated a poll, so progress timeouts are up to date */
    uint32_t messages;    /* that the ranks had received at the last poll */
};

void watchdog_reset(struct watchdog *watchdog, uint64_t now_ns);

/* Call periodically while steps run.  true: it has set stragglers aside, and the others must be
 * regrouped to compute their leaves. */
bool watchdog_check(struct watchdog *watchdog, struct roster *roster, uint64_t timeout_ns,
                    uint64_t step);

/* Logs a straggler and lets the run go on without it. */
void watchdog_set_aside(struct roster *roster, struct roster_node *node, uint64_t step);

#endif
