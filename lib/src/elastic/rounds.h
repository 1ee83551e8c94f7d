/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_ROUNDS_H
#define LIB_ELASTIC_ROUNDS_H

/*
 * DESIGN: the weights in local mode.  `agreed` is the same on all members after each round.  A
 * member keeps stepping while its delta is exchanged, so its own weights are always
 *
 *     agreed, as of the last merge  +  the delta that it has offered  +  what it has done since,
 *
 * and `base` holds the first two terms.  Once the offer has been averaged in, a merge replaces them
 * by the new `agreed` and keeps the third.  No step is lost, and none counts twice.
 */

#include <cluster/proto/elastic.h>

/* Starts zeroed, apart from `floats`. */
struct rounds {
    size_t floats;
    float *agreed, *base, *delta; /* NULL: the run is not in local mode */
    float *weights;               /* on their way from or to the caller */
    bool is_stale;                /* `agreed` has changed since the last merge */
    uint64_t offered, unsent;     /* samples behind the second and the third term */
    struct loss offered_loss, unsent_loss;
    double unsent_count; /* what the losses of the third term counted */
};

/* false: no memory. */
bool rounds_open(struct rounds *rounds);
void rounds_close(struct rounds *rounds);

/* Starts from these weights, which the caller holds too if they are `weights`. */
void rounds_start(struct rounds *rounds, const float *agreed);

/* Adds the total of a round. */
void rounds_add(struct rounds *rounds, const float *total, float scale);

/* The group has gone on without this member's steps. */
void rounds_discard(struct rounds *rounds);

bool rounds_can_merge(const struct rounds *rounds);

/*
 * With the caller's weights in `weights`, unless nothing is unsent: merges if it can, and then
 * leaves the caller's new weights there.  With `scale` > 0 it also turns the unsent steps into the
 * next offer, in `delta`.  false: that is not finite.
 */
bool rounds_update(struct rounds *rounds, float scale);

#endif
