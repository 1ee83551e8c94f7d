/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_TRANSFER_H
#define NODE_TRAIN_TRANSFER_H

/*
 * A node's side of snapshots: FETCH, STATE and LOADED.  A snapshot is the replicated state followed
 * by that of every virtual worker; a node holds only its own workers.  Each of the three gives
 * false if it does not fit.  `loaded` counts the floats received since the last LOADED.
 */

#include <node/train/engine.h>

/* The answer to FETCH, of which only a window is copied at a time.  Starts zeroed. */
struct transfer_out {
    uint64_t next_float, end_float;
    uint32_t in_flight; /* pieces, each of which comes back in IN_RELEASED */
};

bool transfer_on_fetch(struct transfer_out *out, const struct engine *engine,
                       const struct message *head);

/* Call it after every input.  false: some is still to be sent, and the state must not change. */
bool transfer_send(struct transfer_out *out, const struct engine *engine, struct uplink *uplink);
void transfer_on_released(struct transfer_out *out);
void transfer_stop(struct transfer_out *out);

bool transfer_on_state(struct engine *engine, size_t *loaded, const struct input *input);
bool transfer_on_loaded(struct engine *engine, size_t *loaded, const struct input *input);

#endif
