/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_FEED_H
#define NODE_TRAIN_FEED_H

/*
 * A rank's side of catching up: it queues records (enum piece_kind), and sends them in pieces as
 * far as the coordinator allows.  It never waits: the feed fails when the queue is full.
 * The pieces go straight to the followers if it can reach them all, or else to the coordinator.
 */

#include <cluster/member/peering.h>
#include <node/train/engine.h>

struct feed_record;

struct feed {
    uint64_t id;   /* 0: there is none */
    bool is_donor; /* it takes runs and totals */
    bool has_failed;
    struct feed_followers followers;
    enum peering_path path; /* chosen before the first piece, so that they all arrive in order */
    struct rdt_conn conns[TRAINING_FOLLOWERS_MAX]; /* with a direct path */
    uint32_t piece_len;
    uint64_t pieces_sent, pieces_allowed;
    struct feed_record *first, *last;
    size_t queued_len, capacity;
    size_t sent_len; /* of the first */
};

/* Replaces the feed by the one that this FEED asks for.  false: the engine lacks that state. */
bool feed_start(struct feed *feed, const struct engine *engine, const struct input *input);

/* Takes the header of any FEED. */
void feed_allow(struct feed *feed, const struct message *head);

void feed_end(struct feed *feed);

/* Both do nothing unless it is the donor, but the second always empties `totals`. */
void feed_add_run(struct feed *feed, const struct input *run);
void feed_add_totals(struct feed *feed, struct mail_queue *totals);

void feed_send(struct feed *feed, struct peering *peering);

#endif
