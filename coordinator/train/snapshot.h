/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_SNAPSHOT_H
#define COORDINATOR_TRAIN_SNAPSHOT_H

/*
 * The coordinator's copy of the training state.  It is fetched from the nodes in slices, written to
 * checkpoints, and sent to nodes that lack the state.  A fetch goes to a second buffer, so the last
 * complete copy survives the loss of every node.
 */

#include <coordinator/train/roster.h>
#include <nn/nn.h>

struct snapshot {
    size_t floats; /* of the state, laid out as in train/replica.h */
    float *state;
    struct nn_matrix
        workers; /* a row for each virtual worker, if any; in messages they follow the state */
    struct position position;
    uint64_t cost_ns; /* of a complete fetch: estimated, then measured */
    bool is_measured;
    uint64_t needed_ns;  /* when the run last went back to it, or started */
    uint64_t between_ns; /* the last two such times; 0: it never has */
    uint64_t taken_ns;   /* when the last one ended */

    float *incoming; /* of the fetch in progress, or of a finished partial one */
    struct nn_matrix incoming_workers;
    size_t missing;
    uint64_t replica_step; /* its replicated part is complete for this step; 0: for none */
    uint64_t started_ns;
};

/* The state starts as zeros.  false: out of memory. */
bool snapshot_open(struct snapshot *snapshot, size_t floats, size_t workers, size_t worker_floats);
void snapshot_close(struct snapshot *snapshot);

/* Sets the state to zeros and drops the workers, of an adaptive run. */
void snapshot_clear(struct snapshot *snapshot, struct roster *roster);

/* Asks nodes that hold `position` for `count` floats of their state.  false: out of memory. */
bool snapshot_fetch(struct snapshot *snapshot, struct roster *roster,
                    const struct position *position, size_t first, size_t count);

/* Fetches the workers, which the roster must cover.  false: out of memory. */
bool snapshot_fetch_workers(struct snapshot *snapshot, struct roster *roster,
                            const struct position *position, uint32_t workers,
                            size_t worker_floats);

/* false: the message was not asked for. */
bool snapshot_on_state(struct snapshot *snapshot, struct roster_node *node,
                       const struct input *input);

/* Makes a finished fetch of the whole state the current copy, or adds the workers to the copy of
 * the same step. */
void snapshot_commit(struct snapshot *snapshot, const struct position *position, uint64_t now_ns);

/* Raises the estimated cost to what this rate allows, in bytes a second; 0: unknown. */
void snapshot_expect_rate(struct snapshot *snapshot, double rate_bps);

/* The same, even if it has been measured, for a node that now has so many of the workers. */
void snapshot_expect_workers(struct snapshot *snapshot, uint32_t workers, double rate_bps);

/* The run has lost its state and goes back to this copy. */
void snapshot_on_rewind(struct snapshot *snapshot, uint64_t now_ns);

/* Whether a new copy would keep the time spent on them under 2 %, or is worth more than that
 * because the state is lost so often. */
bool snapshot_is_due(const struct snapshot *snapshot, uint64_t now_ns);

void snapshot_send(const struct snapshot *snapshot, struct roster *roster, struct roster_node *node,
                   struct span workers);

#endif
