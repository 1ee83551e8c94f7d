/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_ROUNDS_H
#define LIB_ELASTIC_ROUNDS_H

/*
 * DESIGN: the weights in local mode.  `agreed` is the same on all members after each round.  A
 * member keeps stepping while its delta is exchanged, so the caller's weights are always
 *
 *     round(agreed + the delta that it has offered, as encoded)  +  what it has done since,
 *
 * where round() is to the caller's precision.  A merge finds the last term by subtraction, changes
 * the others, and adds it again.  No step is lost, and none counts twice.  What the codec rounds
 * off a delta stays in the last term, and is sent with the next one.  What the caller's precision
 * rounds off stays in `agreed`.  Only the codec's rounding of a total is not made up for.
 */

#include "block.h"
#include "buckets.h"

#include <cluster/proto/elastic.h>

/* Starts zeroed, apart from `buckets`. */
struct rounds {
    const struct buckets *buckets;
    struct block *agreed;  /* (floats); NULL: the run is not in local mode */
    struct block *delta;   /* the latest offer, times its weight; NULL before the first */
    enum codec_kind codec; /* of that */
    float weight;
    bool is_stale;            /* the caller's weights must be replaced; then nothing is unsent */
    uint64_t offered, unsent; /* samples behind the delta and the last term; 0: there is none */
    struct loss offered_loss, unsent_loss;
    double unsent_count; /* what the losses of the last term counted */
};

/* What one pass over the buckets does. */
struct merge {
    const uint8_t *total; /* of a round, to be added; NULL: none */
    enum codec_kind codec;
    float scale;
    bool settles; /* the total includes this member's offer */
    float weight; /* > 0: the unsent steps become the next offer */
};

/* false, here and below: no memory. */
bool rounds_open(struct rounds *rounds);
void rounds_close(struct rounds *rounds);

/* Makes space for the next offer.  The codec can change only while there is none. */
bool rounds_choose_codec(struct rounds *rounds, enum codec_kind codec);

/* The group has gone on without this member's steps. */
void rounds_discard(struct rounds *rounds);

/* Makes the caller's weights of a bucket the agreed ones.  If it `keeps` those, only where the
 * caller has changed them. */
void rounds_start_bucket(struct rounds *rounds, size_t idx, const float *weights, bool keeps);

/* `weights` has the caller's if any steps are unsent, and receives its new ones.  It may be NULL if
 * none are.  false: the offer is not finite. */
bool rounds_merge_bucket(struct rounds *rounds, const struct merge *merge, size_t idx,
                         float *weights);

/* After the last bucket. */
void rounds_end_merge(struct rounds *rounds, const struct merge *merge);

#endif
