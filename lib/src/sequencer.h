/* SPDX-License-Identifier: MIT */
#ifndef LIB_SEQUENCER_H
#define LIB_SEQUENCER_H

/*
 * Runs a group's collectives on the engine and completes them in order.  With each call a rank
 * sends its signature to all others, and the call completes only when all of theirs match.  The
 * data does not wait for the signatures, so the check adds no round trip.  The other ranks may
 * still lack their results when a call completes; see receipts.h.
 */

#include "receipts.h"
#include "request.h"
#include "topology.h"

#include <cluster/group/packing.h>

enum { SEQUENCER_ACTIVE_MAX = 128 };

struct sequencer {
    struct links *links;
    struct receipts *receipts;
    const struct topology *topology;
    struct packing packing;
    struct collective *engine;
    struct requests waiting, active;
    uint64_t started, completed;
    struct early_signature *early[SEQUENCER_ACTIVE_MAX]; /* by sequence, modulo the length */
};

/* false: no memory. */
bool sequencer_open(struct sequencer *sequencer, struct receipts *receipts,
                    const struct topology *topology);

/* Fails its requests with the group's failure.  May be repeated. */
void sequencer_close(struct sequencer *sequencer);

void sequencer_on_signature(struct sequencer *sequencer, uint32_t rank, const uint8_t *bytes,
                            size_t len);

/* The chunks of a call that has started can be used on arrival, instead of being kept. */
void sequencer_start_waiting(struct sequencer *sequencer);

/* Starts waiting calls and sends one chunk.  false: there was no chunk, or it has to wait. */
bool sequencer_advance(struct sequencer *sequencer);

/* Moves finished requests to `done`, and fails the group if one can never finish. */
void sequencer_collect(struct sequencer *sequencer, struct requests *done);

#endif
