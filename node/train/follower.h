/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_FOLLOWER_H
#define NODE_TRAIN_FOLLOWER_H

/*
 * A newcomer's side of catching up: it adopts the state that a rank feeds it (feed.h), and applies
 * the total of each later step.  The weights' hash is checked each time.
 */

#include <node/train/engine.h>

struct follower_piece;

struct follower {
    struct job job;
    struct engine *engine; /* set once */
    bool is_active;
    struct follower_piece *first, *last; /* not yet taken */
    uint32_t queued;
    size_t taken_floats;   /* of the state or total in progress */
    uint64_t step;         /* reached through this feed; 0: none yet */
    struct message record; /* the last piece of what the job works on */
    struct scores scores;
    bool matches; /* written by the job */
};

/* Drops what has not been taken.  A job in progress still completes its step. */
void follower_stop(struct follower *follower);

/* These three stop the follower if it cannot continue. */
void follower_on_piece(struct follower *follower, const struct input *input);
void follower_on_computed(struct follower *follower, struct uplink *uplink);
void follower_advance(struct follower *follower, struct uplink *uplink); /* only without jobs */

#endif
