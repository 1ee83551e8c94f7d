/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_FEED_H
#define NODE_TRAIN_FEED_H

/*
 * A rank's side of catching up: it queues a copy of its state and then the total of each later
 * all-reduce step, and sends them in pieces as far as the coordinator allows.  It never waits: the
 * feed ends when the queue is full.
 */

#include <node/train/engine.h>

struct feed_record; /* the state or one total; free() it */

struct feed {
    uint64_t id; /* 0: there is none */
    bool has_begun;
    uint32_t piece_floats;
    uint64_t pieces_sent, pieces_allowed;
    struct feed_record *first, *last;
    uint32_t queued;
    size_t sent_floats; /* of the first */
};

/* false: the message is invalid. */
bool feed_on_message(struct feed *feed, const struct message *head);
void feed_end(struct feed *feed);

/* Room for the record of the optimizer step that is about to run.  NULL: none is to be made. */
struct feed_record *feed_reserve(struct feed *feed, const struct engine *engine,
                                 struct uplink *uplink);

/* On the compute thread, around that step.  These three accept NULL. */
void feed_before_update(struct feed_record *record, struct replica *replica);
void feed_after_update(struct feed_record *record, struct replica *replica);

/* Takes the record, once the engine has counted the step. */
void feed_commit(struct feed *feed, struct feed_record *record, struct engine *engine);

void feed_send(struct feed *feed, struct uplink *uplink);

#endif
