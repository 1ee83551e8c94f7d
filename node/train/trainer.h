/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_TRAINER_H
#define NODE_TRAIN_TRAINER_H

/*
 * A node's part in a training run: it carries out the coordinator's requests one at a time and
 * answers each with STATUS.  HALT replaces the request in progress.
 */

#include <node/train/executor.h>

struct trainer_job {
    struct job job;
    struct trainer *trainer;
    struct message request; /* EVAL */
    struct nn_result *results;
};

struct trainer {
    struct uplink *uplink;
    struct engine engine;
    struct peering *peering;
    struct executor executor;
    struct trainer_job job;

    struct message request; /* kind 0: none */
    bool wants_measure;
    uint64_t measured_ns;
    size_t loaded_floats;
    struct message evals[TRAINING_EVALS_MAX];
    uint32_t evals_count;
    uint64_t messages;      /* chunks and samples received: a sign of progress */
    struct rdt_stats stats; /* at the last STATUS */
};

/* On zeroed memory.  The caller then sets the engine's settings. */
void trainer_init(struct trainer *trainer, struct uplink *uplink, struct peering *peering);
void trainer_close(struct trainer *trainer);

/* The coordinator is gone: stops working and keeps the state. */
void trainer_on_lost(struct trainer *trainer);

void trainer_on_computed(struct trainer *trainer, const struct input *input);

/* Both return NULL, or why the node must drop its connection.  Call the second after every input.
 */
const char *trainer_on_message(struct trainer *trainer, const struct input *input);
const char *trainer_advance(struct trainer *trainer);

#endif
