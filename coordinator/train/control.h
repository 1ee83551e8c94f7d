/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_CONTROL_H
#define COORDINATOR_TRAIN_CONTROL_H

/* The control loop of a training run, and the state that it shares with the input handlers in
 * coord.c. */

#include <coordinator/train/catch_up.h>
#include <coordinator/train/contributions.h>
#include <coordinator/train/coord.h>
#include <coordinator/train/evaluation.h>
#include <coordinator/train/group.h>
#include <coordinator/train/journal.h>
#include <coordinator/train/segments.h>
#include <coordinator/train/snapshot.h>
#include <coordinator/train/watchdog.h>

enum activity {
    ACTIVITY_NONE,
    ACTIVITY_HALT,
    ACTIVITY_PREPARE, /* TIME_LINK, VIEW, LOAD, LOADED or HISTORY */
    ACTIVITY_RUN,
    ACTIVITY_EVALUATE,
    ACTIVITY_SNAPSHOT,
    ACTIVITY_RESULT /* fetching the final weights */
};

struct coord {
    struct coord_config config;
    size_t parameters;
    struct lifecycle life;
    struct roster roster;
    struct journal journal;
    struct snapshot snapshot;
    struct group group;
    struct segments segments;
    struct catch_up catch_up;
    struct evaluation evaluation;
    struct watchdog watchdog;
    struct contributions contributions;

    enum activity activity;
    bool must_halt;
    bool any_leaving;
    uint64_t rewind_ns; /* when to stop waiting for a node with the newest state; 0: not waiting */
    uint64_t awaited_step; /* the position of the last such wait */
    uint64_t run_from, run_until, run_started_ns;
    uint64_t lineage;    /* of the ring's ranks; 0: none has been formed */
    uint64_t saved_step; /* of the newest checkpoint; UINT64_MAX: step 0 needs one */
    struct save save;
    struct save_clock save_clock;

    enum exit_code end_code; /* EXIT_DONE unless the run was interrupted */
    char end_text[ACTION_TEXT_MAX];
    const float *result; /* NULL: the snapshot's weights */
};

/* Ends the run early, once its state is safe. */
void control_interrupt(struct coord *coord, enum exit_code code, const char *text);

/* Starts the next activity if the current one is over.  `job` is a struct coord. */
void control_advance(void *job);

#endif
