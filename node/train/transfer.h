/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_TRANSFER_H
#define NODE_TRAIN_TRANSFER_H

/*
 * A node's side of snapshots: FETCH, STATE and LOADED.  A snapshot is the replicated state followed
 * by that of every virtual worker; a node holds only its own workers.  All return false for a
 * message that does not fit.  `loaded` counts the floats received since the last LOADED.
 */

#include <node/train/engine.h>

bool transfer_on_fetch(const struct engine *engine, struct uplink *uplink,
                       const struct message *head);
bool transfer_on_state(struct engine *engine, size_t *loaded, const struct input *input);
bool transfer_on_loaded(struct engine *engine, size_t *loaded, const struct input *input);

#endif
