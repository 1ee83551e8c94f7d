/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_PEER_LOAD_H
#define NODE_TRAIN_PEER_LOAD_H

/*
 * Carries out LOAD: while the group pauses, a node fetches the replicated state from a donor that
 * holds it.  The node asks for each piece, so the donor keeps no record of the transfer and copies
 * only a window of the state at a time.  After a failure, STATUS shows that the state is missing.
 */

#include <cluster/member/peering.h>
#include <node/train/engine.h>

struct peer_load {
    struct engine *engine; /* set once, as is the next */
    struct peering *peering;
    bool is_active;
    struct message request;
    struct scores scores;
    struct rdt_conn conn;         /* to the donor, once something has been requested */
    uint64_t requested, received; /* floats */
    uint64_t reported_ns;         /* when the coordinator was last sent a sign of progress */
};

/* Takes LOAD.  false: it does not fit the run. */
bool peer_load_start(struct peer_load *load, const struct input *input);

/* Takes a node's STATE. */
void peer_load_on_state(struct peer_load *load, const struct input *input);

/* Call it after every input. */
void peer_load_advance(struct peer_load *load);

/* The donor's side: answers a node's FETCH, with an empty STATE if it cannot serve it.  `is_idle`:
 * the compute thread is not changing the state. */
void peer_load_on_fetch(const struct peer_load *load, const struct input *input, bool is_idle);

#endif
