/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_ROUNDS_H
#define LIB_ELASTIC_ROUNDS_H

/*
 * DESIGN: the weights in local mode.  `agreed` is the same on all members after each round.  A
 * member keeps stepping while its delta is exchanged, so each bucket of the caller's weights is
 *
 *     round(agreed + what is pending)  +  what it has done since,
 *
 * where round() is to the caller's precision.  A merge finds the last term by subtraction, changes
 * the others, and adds it again.  No step is lost, and none counts twice.
 *
 * The buckets of a round travel in turn, so that each is late by only its own transfer (Douillard
 * et al., Streaming DiLoCo, 2025).  What is pending in a bucket therefore changes twice in a round:
 *
 *     nothing        until the bucket is *taken*, shortly before it is sent
 *     the offer      as encoded, until the bucket's total has arrived and is *previewed*
 *     that total     until the round has finished, and `agreed` gets all totals at once
 *
 * So `agreed` never depends on an exchange that may yet be abandoned.  An offer counts the samples
 * before its first bucket was taken.  Later buckets also hold steps that the next offer counts.
 *
 * What the merge rule changes in a delta replaces the member's own steps.  What the codec rounds
 * off stays in the last term, and is sent with the next delta, unless the round finishes before the
 * member has taken a further step.  The merge rule would amplify that error, so with the rule it
 * waits in `residual` instead.  What the caller's precision rounds off stays in `agreed`.
 */

#include "block.h"
#include "delta_guard.h"
#include "merge_rule.h"

#include <cluster/proto/elastic.h>

/* The sum of the members' weighted deltas. */
struct total {
    const uint8_t *bytes; /* NULL: there is none */
    enum codec_kind codec;
    float scale; /* makes it their mean */
};

/* Starts zeroed, apart from `buckets`.  previewed <= taken, and both are 0 without an offer. */
struct rounds {
    const struct buckets *buckets;
    struct block *agreed;  /* (floats); NULL: the run is not in local mode */
    struct block *delta;   /* the latest offer, times its weight; NULL before the first */
    enum codec_kind codec; /* of that */
    float weight;
    struct block *residual;   /* (int8); NULL: the codec's error stays in the caller's weights */
    struct merge_rule rule;   /* as planned for that offer */
    size_t taken, previewed;  /* buckets, from the first; the last is never previewed */
    struct total preview;     /* borrowed while any are previewed */
    bool is_stale;            /* the caller's weights must be replaced; then it has no own steps */
    uint64_t offered, unsent; /* samples behind the offer and since; 0: there are none */
    struct loss offered_loss, unsent_loss;
    double unsent_count; /* what the losses of the unsent samples counted */
    uint32_t unsent_steps;
    struct delta_guard guard;
};

/* What one pass over the buckets does.  If it is all zero, it only replaces stale weights. */
struct merge {
    struct total total; /* of a finished round, to be added */
    bool settles;       /* that total includes this member's offer */
    float weight;       /* > 0: the unsent steps begin the next offer */
    size_t takes;       /* afterwards at least so many buckets of the offer have been taken ... */
    size_t previews;    /* ... and so many previewed */
};

/* false, here and below: no memory. */
bool rounds_open(struct rounds *rounds);
void rounds_close(struct rounds *rounds);

/* Makes space for the next offer.  The codec can change only while there is none. */
bool rounds_choose_codec(struct rounds *rounds, enum codec_kind codec);

/* Plans the merge rule for the unsent steps, after the codec has been chosen. */
bool rounds_plan_rule(struct rounds *rounds, double members, double round_ns);

/* The group has gone on without this member's steps. */
void rounds_discard(struct rounds *rounds);

/* Whether the caller's weights hold steps that are in no delta yet. */
bool rounds_has_own_steps(const struct rounds *rounds);

/* Makes the caller's weights of a bucket the agreed ones.  If it `keeps` those, only where the
 * caller has changed them. */
void rounds_start_bucket(struct rounds *rounds, size_t idx, const float *weights, bool keeps);

/* Whether the merge reads or changes the caller's weights of a bucket. */
bool rounds_needs_weights(const struct rounds *rounds, const struct merge *merge, size_t idx);

/* `weights` has the caller's if it has own steps, and receives its new ones.  It is NULL if they
 * are not needed, or are to become stale.  false: the offer is not finite. */
bool rounds_merge_bucket(struct rounds *rounds, const struct merge *merge, size_t idx,
                         float *weights);

/* After the last bucket. */
void rounds_end_merge(struct rounds *rounds, const struct merge *merge);

#endif
