/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_FOLLOWER_H
#define NODE_TRAIN_FOLLOWER_H

/*
 * A newcomer's side of catching up: it adopts the state that ranks feed it (feed.h), and has the
 * executor repeat each later RUN with the group's totals.  The weights' hash is checked before
 * each.
 */

#include <node/train/executor.h>

struct follower_record;

struct follower {
    struct executor *executor; /* set once */
    bool is_active;
    struct span workers; /* that it is to take over */
    struct follower_record *first, *last;
    uint32_t untaken;                       /* pieces */
    uint32_t vectors, worker_count, slices; /* records adopted */
    uint64_t run_end;                       /* the step after the last RUN; 0: there was none */
    uint64_t reported;                      /* step */

    /* These outlive the feed, until the engine is idle and can give up what is incomplete. */
    bool lacks_run, lacks_slices;
};

/* Only when it is stopped and the executor is halted. */
void follower_start(struct follower *follower, struct span workers);

/* Drops what has not been taken.  The state stays that of a whole step, or is given up. */
void follower_stop(struct follower *follower);
void follower_close(struct follower *follower);

/* Both stop the follower if it cannot continue.  Call the second after executor_advance; true: call
 * both again. */
void follower_on_piece(struct follower *follower, const struct input *input);
bool follower_advance(struct follower *follower);

#endif
