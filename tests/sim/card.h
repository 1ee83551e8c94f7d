/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_CARD_H
#define TESTS_SIM_CARD_H

/*
 * A modelled card.  The CPU computes the bits, but the node's replica reports a device and takes
 * series of steps, and its jobs take the card's time.  The linker's --wrap puts it in place.
 */

#include "plan.h"

struct job;

struct sim_card {
    const struct plan_card *plan;
    const struct schedule *schedule;
    enum { CARD_NONE, CARD_CLOSED, CARD_OPENING, CARD_IN_USE } state;
    uint64_t open_ns; /* when its opening ends */

    /* true: the card does this job, and `work_ns` is its time.  It is a pointer so that simulators
     * without cards need not link card.c. */
    bool (*begin_job)(struct sim_card *card, const struct job *job, uint64_t now_ns,
                      double *work_ns);
};

/* The arguments are borrowed. */
void card_init(struct sim_card *card, const struct plan_card *plan,
               const struct schedule *schedule);

/* Call it before any code of the card's node runs. */
void card_select(struct sim_card *card, uint64_t now_ns);

/* The node has no job, and the run has so many steps. */
void card_on_idle(struct sim_card *card, uint64_t steps);

#endif
